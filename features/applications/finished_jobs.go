package applications

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// finishedJobsAnnotation holds the finishedJobs of a restored record.
const finishedJobsAnnotation = "tripod.dev/finished-jobs"

// finishedJobs maps a stamp to the ordinary Jobs that were created for it and deleted before a restore. Every peer stores
// its stamp again after the restore, while a reinstallation has a new stamp and runs the Jobs.
type finishedJobs map[string][]Ref

func readFinishedJobs(record *v1.Secret) (jobs finishedJobs) {
	if record == nil || json.Unmarshal([]byte(record.Annotations[finishedJobsAnnotation]), &jobs) != nil || jobs == nil {
		return finishedJobs{}
	}
	return jobs
}

// KeepFinishedJobs changes a record from a snapshot so that the ordinary Jobs which were created and deleted since are not
// created again, and reports whether it changed the record. latest is the record before the restore, or nil. jobExists
// looks up NAMESPACE/NAME in the state before the restore.
func KeepFinishedJobs(restored, latest *v1.Secret, jobExists func(name string) bool) bool {
	if latest == nil {
		return false
	}
	old, current := decodeRecord(restored), decodeRecord(latest)
	if old == nil || current == nil || old.installsAgain() {
		return false
	}
	jobs := readFinishedJobs(latest)
	deleted := slices.DeleteFunc(slices.Clone(current.Objects), func(ref Ref) bool {
		return !isJob(ref) || jobExists(cmp.Or(ref.Namespace, metav1.NamespaceDefault)+"/"+ref.Name)
	})
	if len(deleted) > 0 && current.hasAppliedObjects() {
		for peer, stamp := range current.Holders {
			if old.Holders[peer] != stamp || !old.isApplied() {
				jobs[stamp] = deleted
			}
		}
	}
	if len(jobs) == 0 || maps.EqualFunc(jobs, readFinishedJobs(restored), slices.Equal[[]Ref]) {
		return false
	}
	text, _ := json.Marshal(jobs) // Strings can always be encoded.
	metav1.SetMetaDataAnnotation(&restored.ObjectMeta, finishedJobsAnnotation, string(text))
	return true
}

// hasAppliedObjects is like isApplied, but does not wait for the last hooks.
func (r *Record) hasAppliedObjects() bool {
	op := r.release.Operation
	return r.isApplied() || op != nil && op.Stamp == r.Stamp && op.Phase.isAfter(phaseApply)
}

func (r *Record) jobRanBeforeRestore(ref Ref) bool {
	return isJob(ref) && slices.Contains(readFinishedJobs(r.secret)[r.Stamp], ref)
}

// skippedJobWarning explains a Job for which jobRanBeforeRestore is true. The snapshot may have brought back an earlier
// version's Job of the same name.
func (r *Record) skippedJobWarning() string {
	version := "the current manifests"
	if r.Version != "" {
		version = "version " + r.Version
	}
	return fmt.Sprintf("the Job of %s was created and deleted before the restore; if kubectl shows one, that is the snapshot's; "+
		"to create it again, %s", version, r.createJobAgainAdvice())
}
