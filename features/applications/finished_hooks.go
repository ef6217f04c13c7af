package applications

import (
	"encoding/json"
	"maps"
	"slices"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// finishedHooksAnnotation holds the reachedPhases of a restored record. A restore rolls back the record, but not the data
// that a hook's Job has migrated.
const finishedHooksAnnotation = "tripod.dev/finished-hooks"

// reachedPhases maps the target of an operation to the phase that it had reached before a restore.
type reachedPhases map[string]phase

// target is the digest of the manifests that the operation leads to, or "" for a removal.
func (op *operation) target() string {
	if op.Type == opDelete {
		return ""
	}
	return op.Digest
}

func (p phase) isAfter(other phase) bool {
	order := []phase{phasePrepare, phasePreHooks, phaseApply, phasePostHooks, phaseDone}
	return slices.Index(order, p) > slices.Index(order, other)
}

func readReachedPhases(record *v1.Secret) (reached reachedPhases) {
	if record == nil || json.Unmarshal([]byte(record.Annotations[finishedHooksAnnotation]), &reached) != nil || reached == nil {
		return reachedPhases{}
	}
	return reached
}

func (reached reachedPhases) writeTo(record *v1.Secret) {
	if len(reached) == 0 {
		delete(record.Annotations, finishedHooksAnnotation)
		return
	}
	text, _ := json.Marshal(reached) // A map of strings can always be encoded.
	metav1.SetMetaDataAnnotation(&record.ObjectMeta, finishedHooksAnnotation, string(text))
}

// KeepFinishedHooks changes a record from a snapshot so that the Jobs and Pods of hooks that have finished since do not run
// again, and reports whether it changed the record. latest is the record before the restore, or nil if it was deleted.
func KeepFinishedHooks(restored, latest *v1.Secret) bool {
	old := decodeRecord(restored)
	if old == nil || old.installsAgain() {
		return false
	}
	reached, last := readReachedPhases(latest), old.release.Operation
	if latest == nil {
		if old.Stamp == "" {
			reached[""] = phaseDone
		}
	} else if current := decodeRecord(latest); current != nil && current.release.Operation != nil {
		op := current.release.Operation
		if op.Phase.isAfter(reached[op.target()]) && (op.Type != opDelete || old.Stamp == "") {
			reached[op.target()] = op.Phase
		}
		if op.Type == opReapply {
			reached[op.target()] = phaseDone
		}
		if last != nil && last.target() != op.target() { // The hooks of a superseded operation must not touch the newer data.
			reached[last.target()] = phaseDone
		}
	}
	if last != nil && !reached[last.target()].isAfter(last.Phase) {
		delete(reached, last.target())
	}
	changed := !maps.Equal(reached, readReachedPhases(restored))
	reached.writeTo(restored)
	return changed
}

// hooksRanBeforeRestore reports whether the operation's current phase had finished before a restore.
func (r *Record) hooksRanBeforeRestore(op *operation) bool {
	return readReachedPhases(r.secret)[op.target()].isAfter(op.Phase)
}

// forgetFinishedHooks lets later operations with the same target run their hooks.
func (r *Record) forgetFinishedHooks(op *operation) {
	if reached := readReachedPhases(r.secret); len(reached) > 0 {
		delete(reached, op.target())
		r.secret = r.secret.DeepCopy()
		reached.writeTo(r.secret)
	}
}
