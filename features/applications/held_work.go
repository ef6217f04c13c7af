package applications

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

// SuspendedLabel is on the Jobs and pods that wait for the operator because they may have run before a restore. It is also
// the name of such a pod's scheduling gate.
const SuspendedLabel = "tripod.dev/suspended-by-restore"

var errCannotHoldPod = errors.New("it may have run before the restore, and cannot be held back because it has a nodeName: " +
	"to run it again, " + applyAgainAdvice)

// HoldUnfinishedChange changes a record from a snapshot whose manifests were still being applied, so that the Jobs and pods
// that it has yet to create wait for the operator. It reports whether it changed the record.
func HoldUnfinishedChange(restored *v1.Secret) (bool, error) {
	r := decodeRecord(restored)
	if r == nil || r.Stamp == "" || r.isApplied() || r.RepeatedStamp == r.Stamp || r.checkFormat() != nil {
		return false, nil
	}
	r.RepeatedStamp = r.Stamp
	text, err := json.Marshal(r)
	if err != nil {
		return false, err
	}
	restored.Data["record"] = text
	return true, nil
}

// installsAgain reports whether a record from a snapshot has applied no object yet. Its installation starts again with new
// volumes, so only the operator can tell whether its hooks and Jobs must run again.
func (r *Record) installsAgain() bool { return r.release.Deployed == nil && len(r.Objects) == 0 }

// isHeldVersion reports whether the record's manifests may have run before a restore. Installing them again does not change that.
func (r *Record) isHeldVersion() bool { return r.Stamp != "" && r.Stamp == r.RepeatedStamp }

// createJobAgainAdvice says how to make the cluster create one of the application's Jobs again.
func (r *Record) createJobAgainAdvice() string {
	if r.isHeldVersion() {
		return applyAgainAdvice + "; the Job is then held back, and `controld applications` shows how to start it"
	}
	return applyAgainAdvice
}

// holdRepeatedWork returns the object to apply for a manifest. A Job or pod that may have run before a restore is created
// suspended or with a scheduling gate, and stays so until the operator releases it. live is nil if it does not exist.
func (r *Record) holdRepeatedWork(manifest, live *unstructured.Unstructured) (*unstructured.Unstructured, error) {
	hold := r.isHeldVersion() && doesWorkOnce(manifest)
	if live != nil {
		hold = isHeld(live)
	}
	if !hold {
		return manifest, nil
	}
	o := manifest.DeepCopy()
	if len(o.GetLabels()) == 0 {
		o.SetLabels(map[string]string{})
	}
	if err := unstructured.SetNestedField(o.Object, "true", "metadata", "labels", SuspendedLabel); err != nil {
		return nil, err
	}
	if isJob(refOf(o)) {
		return o, unstructured.SetNestedField(o.Object, true, "spec", "suspend")
	}
	if node, _, _ := unstructured.NestedString(o.Object, "spec", "nodeName"); node != "" {
		return nil, errCannotHoldPod
	}
	gates, _, _ := unstructured.NestedSlice(o.Object, "spec", "schedulingGates")
	return o, unstructured.SetNestedSlice(o.Object, append(gates, map[string]any{"name": SuspendedLabel}), "spec", "schedulingGates")
}

// doesWorkOnce reports whether creating an object starts work that runs to completion.
func doesWorkOnce(o *unstructured.Unstructured) bool {
	if isJob(refOf(o)) {
		suspended, _, _ := unstructured.NestedBool(o.Object, "spec", "suspend")
		return !suspended
	}
	policy, _, _ := unstructured.NestedString(o.Object, "spec", "restartPolicy")
	return runsToCompletion(refOf(o)) && (policy == string(v1.RestartPolicyNever) || policy == string(v1.RestartPolicyOnFailure))
}

// isHeld reports whether a Job or pod waits for the operator after a restore.
func isHeld(live *unstructured.Unstructured) bool {
	if live.GetLabels()[SuspendedLabel] == "" || !runsToCompletion(refOf(live)) {
		return false
	}
	suspended, _, _ := unstructured.NestedBool(live.Object, "spec", "suspend")
	gates, _, _ := unstructured.NestedSlice(live.Object, "spec", "schedulingGates")
	return suspended || slices.ContainsFunc(gates, func(gate any) bool {
		fields, _ := gate.(map[string]any)
		return fields["name"] == SuspendedLabel
	})
}

func heldWorkAdvice(live *unstructured.Unstructured) string {
	kind, patch := "pod", `{"spec":{"schedulingGates":[{"name":"`+SuspendedLabel+`","$patch":"delete"}]}}`
	if isJob(refOf(live)) {
		kind, patch = "job", `{"spec":{"suspend":false}}`
	}
	return fmt.Sprintf("because it may have run before the restore: to skip it, run `kubectl -n %[1]s delete %[2]s %[3]s`; "+
		"to start it, run `kubectl -n %[1]s patch %[2]s %[3]s -p '%[4]s'`", live.GetNamespace(), kind, live.GetName(), patch)
}

// deleteHeldHook deletes the last hook of a superseded operation if it is held back, so that it does not delay the next one.
func (r *reconciler) deleteHeldHook(ctx context.Context, op *operation) error {
	run := &op.Hooks[len(op.Hooks)-1]
	live, err := r.get(ctx, run.Ref)
	if err != nil {
		return err
	}
	if live == nil || live.GetUID() != run.UID || !isHeld(live) {
		return nil
	}
	run.Held = true
	return r.delete(ctx, live)
}
