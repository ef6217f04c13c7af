package applications

import (
	"context"
	"errors"
	"fmt"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
)

// hookRunAnnotation identifies the run that created a hook's object. From it a new leader learns that its predecessor
// started the hook, even if the predecessor stopped before it updated the record.
const hookRunAnnotation = "tripod.dev/hook-run"

// Helm's delete policies.
const (
	beforeHookCreation = "before-hook-creation"
	hookSucceeded      = "hook-succeeded"
	hookFailed         = "hook-failed"
)

// hookRun is a hook that was started. It has all that the cleanup needs, since the manifests may be replaced before that.
type hookRun struct {
	Ref
	UID            types.UID `json:"uid"`
	DeletePolicies []string  `json:"deletePolicies,omitempty"`
	// TTL is a Job's ttlSecondsAfterFinished. It is set at the cleanup, so that the Job cannot vanish before its outcome is stored.
	TTL       *int64 `json:"ttl,omitempty"`
	Succeeded bool   `json:"succeeded,omitempty"`
	// Held reports that the hook waits for the operator after a restore. Deleting its object then skips it.
	Held bool `json:"held,omitempty"`
}

// runsToCompletion reports whether Helm waits for a hook of this kind. Any other hook has succeeded once it exists.
func runsToCompletion(ref Ref) bool {
	return isJob(ref) || ref.Group == "" && ref.Kind == "Pod"
}

// runHooks runs the hooks of the operation's phase one after the other, and then applies their delete policies.
func (r *reconciler) runHooks(ctx context.Context, op *operation) error {
	err := r.advanceHooks(ctx, op)
	if err == nil && op.Failure != "" {
		err = errors.New(op.Failure)
	}
	var reason waitingError
	switch {
	case err == nil || errors.As(err, &reason):
		return err
	case op.Type == opDelete:
		return fmt.Errorf("%w\nto try again, run `controld applications remove %s`; add --no-hooks to skip the hooks", err, r.record.Name)
	case op.Failure != "":
		return fmt.Errorf("%w\nto try again, run `dpkg --configure -a` or reinstall the package; or install another version", err)
	}
	return err
}

func (r *reconciler) advanceHooks(ctx context.Context, op *operation) error {
	hooks := r.hooksForEvent(op, op.hookEvent())
	if len(hooks) > 0 { // The phase is stored before its first hook starts.
		if err := r.saveRecord(ctx); err != nil {
			return err
		}
	}
	for {
		if err := r.awaitHook(ctx, op); err != nil {
			return err
		}
		if op.Failure != "" || len(op.Hooks) >= len(hooks) {
			return r.cleanUpHooks(ctx, op)
		}
		hook := hooks[len(op.Hooks)]
		if err := r.startHookWithValues(ctx, op, hook); err != nil {
			return fmt.Errorf("%s hook %s: %w", op.hookEvent(), refOf(hook.Object), err)
		}
	}
}

func (r *reconciler) startHookWithValues(ctx context.Context, op *operation, hook ChartObject) error {
	if err := r.loadGeneratedValues(ctx, op); err != nil {
		return err
	}
	o, err := r.generated.Apply(hook.Object)
	if err != nil {
		return err
	}
	hook.Object = o
	return r.startHook(ctx, op, hook)
}

func (r *reconciler) startHook(ctx context.Context, op *operation, hook ChartObject) error {
	o, mark := hook.Object.DeepCopy(), fmt.Sprintf("%s/%s/%d", op.ID, op.hookEvent(), len(op.Hooks))
	run := hookRun{Ref: refOf(o), DeletePolicies: hook.Hook.DeletePolicies}
	if runsToCompletion(run.Ref) && r.record.hooksRanBeforeRestore(op) {
		op.Hooks = append(op.Hooks, hookRun{Ref: run.Ref, Succeeded: true})
		return nil
	}
	if ttl, found, _ := unstructured.NestedInt64(o.Object, "spec", "ttlSecondsAfterFinished"); found && isJob(run.Ref) {
		run.TTL = &ttl
		unstructured.RemoveNestedField(o.Object, "spec", "ttlSecondsAfterFinished")
	}
	live, err := r.get(ctx, run.Ref)
	if err != nil {
		return err
	}
	if live == nil || live.GetAnnotations()[hookRunAnnotation] != mark {
		// The Job or Pod of an earlier run is replaced whatever the policy says: its outcome must not count for this run.
		replace := len(run.DeletePolicies) == 0 || slices.Contains(run.DeletePolicies, beforeHookCreation) || runsToCompletion(run.Ref)
		if live != nil && replace && r.mayDeleteHook(live) && !deletionLosesData(run.Ref) && !storesGeneratedValues(o) {
			if err := r.deleteAndWait(ctx, run.Ref, live); err != nil {
				return err
			}
		}
		if err := setAnnotation(o, hookRunAnnotation, mark); err != nil {
			return err
		}
		if live, err = r.apply(ctx, r.record, o); err != nil {
			return err
		}
		r.Log.Info("started a hook", "application", r.record.Name, "event", op.hookEvent(), "object", run.String())
	}
	run.UID, run.Succeeded, run.Held = live.GetUID(), !runsToCompletion(run.Ref), isHeld(live)
	op.Hooks = append(op.Hooks, run)
	r.attempt.waitingFor = "" // The timeout starts now, even if the last hook had the same name.
	return r.saveRecord(ctx)
}

// awaitHook stores the outcome of the hook that was started last. It returns a waitingError while the hook runs.
func (r *reconciler) awaitHook(ctx context.Context, op *operation) error {
	if len(op.Hooks) == 0 || op.Failure != "" || op.Hooks[len(op.Hooks)-1].Succeeded {
		return nil
	}
	run := &op.Hooks[len(op.Hooks)-1]
	live, err := r.get(ctx, run.Ref)
	if err != nil {
		return fmt.Errorf("%s hook %s: %w", op.hookEvent(), run, err)
	}
	failure := "it was deleted before it finished"
	exists := live != nil && live.GetUID() == run.UID
	switch {
	case r.record.hooksRanBeforeRestore(op), run.Held && (!exists || live.GetDeletionTimestamp() != nil):
		run.Succeeded, failure = true, ""
	case exists && isHeld(live):
		run.Held = true
		reason := fmt.Sprintf("%s hook %s is held back, %s", op.hookEvent(), run, heldWorkAdvice(live))
		r.attempt.timeSpentWaitingFor(reason) // The hook's timeout starts when it is released.
		return waitingError(reason)
	case exists:
		run.Held = false
		run.Succeeded, failure = hookOutcome(live)
	}
	if !run.Succeeded && failure == "" {
		reason := fmt.Sprintf("waiting for %s hook %s", op.hookEvent(), run)
		if r.attempt.timeSpentWaitingFor(reason) <= r.timeout() {
			return waitingError(reason)
		}
		failure = fmt.Sprintf("it did not finish within %s (tripod-pack's --hook-timeout)", r.timeout())
	}
	if failure != "" {
		op.Failure = fmt.Sprintf("%s hook %s failed: %.500s", op.hookEvent(), run, failure)
	}
	return r.saveRecord(ctx)
}

// hookOutcome reads the status of a Job or a Pod. Both results are zero while it runs.
func hookOutcome(o *unstructured.Unstructured) (succeeded bool, failure string) {
	phase, _, _ := unstructured.NestedString(o.Object, "status", "phase")
	if _, complete := trueCondition(o, "Complete"); complete || phase == "Succeeded" {
		return true, ""
	}
	if condition, failed := trueCondition(o, "Failed"); failed {
		return false, fmt.Sprintf("%v: %v; see `kubectl -n %s logs job/%s`", condition["reason"], condition["message"], o.GetNamespace(), o.GetName())
	}
	if phase == "Failed" {
		return false, fmt.Sprintf("the pod's phase is Failed; see `kubectl -n %s logs %s`", o.GetNamespace(), o.GetName())
	}
	return false, ""
}

// trueCondition returns a status condition of an object if its status is True.
func trueCondition(o *unstructured.Unstructured, conditionType string) (map[string]any, bool) {
	conditions, _, _ := unstructured.NestedSlice(o.Object, "status", "conditions")
	for _, c := range conditions {
		if c, _ := c.(map[string]any); c["type"] == conditionType && c["status"] == "True" {
			return c, true
		}
	}
	return nil, false
}

// cleanUpHooks applies the delete policies of the started hooks, the last first. Like Helm it does so only when the
// whole phase is over, since a later hook may need an earlier one's object, and it never deletes a CRD.
func (r *reconciler) cleanUpHooks(ctx context.Context, op *operation) error {
	for _, run := range slices.Backward(op.Hooks) {
		policy := hookFailed
		if run.Succeeded {
			policy = hookSucceeded
		}
		live, err := r.get(ctx, run.Ref)
		switch {
		case live == nil || live.GetUID() != run.UID || !r.mayDeleteHook(live):
		case slices.Contains(run.DeletePolicies, policy) && run.Kind != "CustomResourceDefinition" && !isNamespace(run.Ref):
			err = r.deleteAndWait(ctx, run.Ref, live)
		case run.TTL != nil:
			_, err = r.patch(ctx, live, map[string]any{"metadata": map[string]any{"uid": run.UID}, "spec": map[string]any{"ttlSecondsAfterFinished": *run.TTL}},
				metav1.PatchOptions{FieldManager: fieldManager(r.record.Name)})
		}
		if err != nil {
			return fmt.Errorf("clean up %s hook %s: %w", op.hookEvent(), run, err)
		}
	}
	op.Hooks = nil
	return nil
}

// mayDeleteHook reports whether an object under a hook's name is neither the operator's nor another application's.
func (r *reconciler) mayDeleteHook(live *unstructured.Unstructured) bool {
	return isManaged(live) && !slices.ContainsFunc(r.claims[refOf(live)], func(cl objectClaim) bool { return cl.record != r.record })
}

// deleteAndWait deletes an object, and returns a waitingError until it is gone.
func (r *reconciler) deleteAndWait(ctx context.Context, ref Ref, live *unstructured.Unstructured) error {
	if live.GetDeletionTimestamp() == nil {
		if err := r.delete(ctx, live); err != nil {
			return err
		}
	}
	if now, err := r.get(ctx, ref); err != nil || now == nil || now.GetUID() != live.GetUID() {
		return err
	}
	return r.waitingOrTimeoutError("waiting for %s to be deleted", ref)
}
