package applications

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/tripod-cluster/tripod/api/security/podsecurity"
	"github.com/tripod-cluster/tripod/features/supply/bundle/generatedvalues"
)

// reconciler advances the operation of one application as far as it can without waiting.
type reconciler struct {
	*objectClient
	record *Record
	content
	attempt *attempt
	// generated is nil until loadGeneratedValues has run.
	generated *generatedvalues.Substitution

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
		if err := r.deleteHeldHook(ctx, op); err != nil {
			return err
		}
		// A hook that is running, such as a migration, ends before the next operation starts.
		if err := r.awaitHook(ctx, op); err != nil {
			return err
		}
		if err := r.cleanUpHooks(ctx, op); err != nil {
			return err
		}
	}
	*state = state.withUnfinishedInstallation()
	for _, other := range r.recordsWithSameHelmRelease() {
		if state.Deployed == nil && digest != "" {
			inherited := other.release.withUnfinishedInstallation()
			state.Deployed, state.InstallDigest = inherited.Deployed, inherited.InstallDigest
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
	if err := r.checkDataIsKept(ctx, op, objects); err != nil {
		return err
	}
	if err := r.checkNoSharedSecrets(op, all); err != nil {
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
		write := r.createIfAbsent
		if isNamespace(refOf(o)) && podsecurity.IsExempt(o) { // The hooks may need an exemption that the last version lacked.
			write = r.apply
		}
		live, err := write(ctx, r.record, o)
		if err != nil {
			return fmt.Errorf("%s: %w", refOf(o), err)
		}
		if _, established := trueCondition(live, "Established"); o.GetKind() == "CustomResourceDefinition" && !established && pending == nil {
			pending = r.waitingOrTimeoutError("waiting for %s to be established", refOf(live))
		}
	}
	return pending
}

// checkDataIsKept fails if applying the objects would lose a generated value or a PVC. It runs before the first hook, and
// again before the objects are applied.
func (r *reconciler) checkDataIsKept(ctx context.Context, op *operation, objects []*unstructured.Unstructured) error {
	if err := r.loadGeneratedValues(ctx, op); err != nil {
		return err
	}
	return r.checkScaleDown(ctx, op, objects)
}

// applyAndPrune applies the application's objects, and then prunes the others that it had.
func (r *reconciler) applyAndPrune(ctx context.Context, op *operation) error {
	record, objects := r.record, r.desiredObjects(op)
	if err := r.checkDataIsKept(ctx, op, objects); err != nil {
		return err
	}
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
		if record.jobRanBeforeRestore(refOf(o)) {
			record.addWarnings(refOf(o), []string{record.skippedJobWarning()})
			continue
		}
		warningsBefore := len(record.Warnings)
		err := r.applyWithValues(ctx, record, o, r.generated)
		// New warnings are lost if the record cannot be saved, so a retry applies their object again.
		if r.attempt.appliedObjects[o] = err == nil && len(record.Warnings) == warningsBefore; err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", refOf(o), err))
		}
	}
	if len(errs) > 0 { // Keep the old objects, which may be the only working ones.
		return errors.Join(errs...)
	}
	if err := r.pruneAll(ctx, op, r.obsoleteObjects(op, current)); err != nil {
		return err
	}
	record.Objects = current
	return nil
}
