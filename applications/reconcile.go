package applications

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

// reconciler advances the operation of one application as far as it can without waiting.
type reconciler struct {
	*objectClient
	record *Record
	content
	attempt *attempt

	// records and manifestsByApplication cover all applications, as they were listed for this round.
	records                map[string]*Record
	manifestsByApplication map[string]parsedManifests
}

func (r *reconciler) saveRecord(ctx context.Context) error {
	return r.record.save(ctx, r.recordStore())
}

func (r *reconciler) timeout() time.Duration {
	return cmp.Or(r.chart.HookTimeout.Duration, DefaultHookTimeout)
}

// waitingOrTimeoutError returns a waitingError, or an ordinary error once the same reason has lasted for the hook timeout.
func (r *reconciler) waitingOrTimeoutError(format string, args ...any) error {
	reason := fmt.Sprintf(format, args...)
	if r.attempt.timeSpentWaitingFor(reason) > r.timeout() {
		return fmt.Errorf("%s for more than %s", reason, r.timeout())
	}
	return waitingError(reason)
}

func (r *reconciler) reconcile(ctx context.Context) error {
	if err := r.beginOperation(ctx); err != nil {
		return err
	}
	record, op := r.record, r.record.release.Operation
	for _, step := range []struct {
		phase, next phase
		run         func(context.Context, *operation) error
	}{
		{phasePrepare, phasePreHooks, r.runPreparePhase},
		{phasePreHooks, phaseApply, r.runHooks},
		{phaseApply, phasePostHooks, r.applyAndPrune},
		{phasePostHooks, phaseDone, r.runHooks},
	} {
		if op.Phase != step.phase {
			continue
		}
		if err := step.run(ctx, op); err != nil {
			return err
		}
		op.Phase = step.next
	}
	record.forgetFinishedHooks(op)
	if op.Type == opDelete {
		record.setManifests(nil) // The next save deletes the record.
		r.Log.Info("removed an application", "application", record.Name)
		return nil
	}
	deployed := op.revision
	record.Applied, record.release.Deployed = record.Stamp, &deployed
	if op.Type == opInstall {
		record.release.InstallDigest = op.Digest
	}
	r.Log.Info("applied an application", "application", record.Name, "operation", op.Type, "objects", len(record.Objects))
	return nil
}

// beginOperation makes the record's operation the one that its Stamp asks for.
func (r *reconciler) beginOperation(ctx context.Context) error {
	record, state := r.record, &r.record.release
	// From here on the cluster may differ from the applied manifests, even if their file is put back.
	record.Applied = ""
	digest := r.digest
	if record.Stamp == "" {
		digest = ""
	}
	if op := state.Operation; state.hasUnfinishedOperationFor(digest) {
		if op.Stamp != record.Stamp && op.Failure != "" {
			if err := r.cleanUpHooks(ctx, op); err != nil {
				return err
			}
			op.retry()
		}
		op.Stamp = record.Stamp
		return r.saveRecord(ctx)
	}
	if op := state.Operation; op != nil && len(op.Hooks) > 0 {
		// A hook that is running, such as a migration, ends before the next operation starts.
		if err := r.awaitHook(ctx, op); err != nil {
			return err
		}
		if err := r.cleanUpHooks(ctx, op); err != nil {
			return err
		}
	}
	for _, other := range r.recordsWithSameHelmRelease() {
		if state.Deployed == nil && digest != "" {
			state.Deployed, state.InstallDigest = other.release.Deployed, other.release.InstallDigest
		}
	}
	state.Operation = state.nextOperation(digest, record.Version)
	state.Operation.Stamp, record.Warnings = record.Stamp, nil
	return r.saveRecord(ctx)
}

// recordsWithSameHelmRelease returns the other applications that have this one's Helm release, as after a package was renamed.
func (r *reconciler) recordsWithSameHelmRelease() (others []*Record) {
	for name, p := range r.manifestsByApplication {
		if name != r.record.Name && p.err == nil && r.chart.Release != "" && p.chart.Release == r.chart.Release && p.chart.Namespace == r.chart.Namespace {
			others = append(others, r.records[name])
		}
	}
	return others
}

// hooksForEvent returns the hooks that an operation runs at an event.
func (r *reconciler) hooksForEvent(op *operation, event string) []ChartObject {
	if op.Type == opDelete && slices.ContainsFunc(r.recordsWithSameHelmRelease(), func(other *Record) bool { return other.Stamp != "" }) {
		return nil // The release lives on under another name.
	}
	return r.chart.hooksForEvent(op.Rendering, event)
}

// desiredObjects returns the ordinary objects that the application has after an operation.
func (r *reconciler) desiredObjects(op *operation) []*unstructured.Unstructured {
	if op.Type == opDelete {
		return nil
	}
	return r.chart.objects(op.Rendering)
}

// runPreparePhase checks that the operation overwrites no unmanaged object, and then creates what the first hooks need.
func (r *reconciler) runPreparePhase(ctx context.Context, op *operation) error {
	if op.Type == opDelete {
		return nil
	}
	if op.Rendering == ForUpgrade && r.chart.UpgradeError != "" {
		return fmt.Errorf("the chart of this package could not be rendered for an upgrade; correct its values and pack it again: %s", r.chart.UpgradeError)
	}
	objects, preHooks := r.desiredObjects(op), r.hooksForEvent(op, "pre-"+string(op.Type))
	all := slices.Clone(objects)
	for _, hook := range slices.Concat(preHooks, r.hooksForEvent(op, "post-"+string(op.Type))) {
		all = append(all, hook.Object)
	}
	if err := r.checkOwnership(ctx, r.record.Name, all); err != nil {
		return err
	}
	needed := slices.Clone(r.chart.CRDs)
	for _, o := range objects {
		if isNamespace(refOf(o)) && len(needed)+len(preHooks) > 0 {
			needed = slices.Insert(needed, 0, o)
		}
	}
	var pending error
	for _, o := range needed {
		live, err := r.createIfAbsent(ctx, r.record, o)
		if err != nil {
			return fmt.Errorf("%s: %w", refOf(o), err)
		}
		if _, established := trueCondition(live, "Established"); o.GetKind() == "CustomResourceDefinition" && !established && pending == nil {
			pending = r.waitingOrTimeoutError("waiting for %s to be established", refOf(live))
		}
	}
	return pending
}

// applyAndPrune applies the application's objects, and then prunes the others that it had.
func (r *reconciler) applyAndPrune(ctx context.Context, op *operation) error {
	record, objects := r.record, r.desiredObjects(op)
	var current []Ref
	for _, o := range objects {
		if current = append(current, refOf(o)); !slices.Contains(record.Objects, refOf(o)) {
			record.Objects = append(record.Objects, refOf(o))
		}
	}
	if op.Type == opDelete {
		record.release.Deployed = nil
	}
	// Objects are recorded before they are created, so that the next leader prunes them too.
	if err := r.saveRecord(ctx); err != nil {
		return err
	}
	var errs []error
	for _, o := range objects {
		if r.attempt.appliedObjects[o] && record.uids[refOf(o)] != "" {
			continue
		}
		warningsBefore := len(record.Warnings)
		_, err := r.apply(ctx, record, o)
		// New warnings are lost if the record cannot be saved, so a retry applies their object again.
		if r.attempt.appliedObjects[o] = err == nil && len(record.Warnings) == warningsBefore; err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", refOf(o), err))
		}
	}
	if len(errs) > 0 { // Keep the old objects, which may be the only working ones.
		return errors.Join(errs...)
	}
	obsolete := r.obsoleteObjects(op, current)
	if len(obsolete) > 0 {
		if err := r.checkPruneAllowed(ctx); err != nil {
			return err
		}
	}
	for _, ref := range obsolete {
		if err := r.prune(ctx, record, ref); err != nil {
			errs = append(errs, fmt.Errorf("prune %s: %w", ref, err))
		}
	}
	if len(errs) == 0 {
		record.Objects = current
	}
	return errors.Join(errs...)
}

// obsoleteObjects returns the recorded objects that the application no longer has, the last first.
func (r *reconciler) obsoleteObjects(op *operation, current []Ref) (obsolete []Ref) {
	keep := map[Ref]bool{}
	for _, ref := range current {
		keep[r.normalizeRef(ref)] = true
	}
	if op.Type != opDelete { // Packages of format 1 had hooks and crds/ as ordinary objects, and the application may need them.
		for _, o := range r.chart.CRDs {
			keep[r.normalizeRef(refOf(o))] = true
		}
		for _, o := range r.chart.Objects {
			if o.Hook != nil {
				keep[r.normalizeRef(refOf(o.Object))] = true
			}
		}
	}
	for _, ref := range slices.Backward(r.record.Objects) {
		if !keep[r.normalizeRef(ref)] {
			obsolete = append(obsolete, ref)
		}
	}
	return obsolete
}

// checkPruneAllowed confirms, just before anything is deleted, that no application has changed since the list of this round.
func (r *reconciler) checkPruneAllowed(ctx context.Context) error {
	if reason := r.record.Hold.Reason; reason != "" {
		return waitingError(reason)
	}
	now, err := ListFrom(ctx, r.recordStore())
	if err != nil {
		return err
	}
	changed := now[r.record.Name] == nil
	for name, record := range now {
		changed = changed || r.records[name] == nil || r.records[name].Stamp != record.Stamp
	}
	if changed {
		return waitingError("pruning waits for the latest change of the applications")
	}
	return nil
}
