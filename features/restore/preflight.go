package restore

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/kube/admissionskip"
)

// Preflight completes a plan with what depends on admission control and on objects outside the namespace. It changes
// nothing in the cluster, and fails if an object that workloads depend on would be rejected.
func (c *Cluster) Preflight(ctx context.Context, plan *Plan) error {
	if err := c.planPolicyParameters(ctx, plan); err != nil {
		return err
	}
	if err := c.dryRun(ctx, plan, func(s *Step) bool { return s.Action == Revert }); err != nil {
		return err
	}
	if err := c.checkReferences(ctx, plan); err != nil {
		return err
	}
	if err := c.planWebhooks(ctx, plan); err != nil {
		return err
	}
	slices.SortStableFunc(plan.Steps, compareSteps)
	if err := c.planAdmission(plan); err != nil {
		return err
	}
	for _, s := range plan.Steps { // A Service that is not reverted after all keeps its node ports.
		if s.Kind == kindService && s.Action == Create {
			checkClusterIPsAndNodePorts(plan.planner, s)
		}
	}
	if err := c.checkUnfinishedMetadata(ctx, plan); err != nil {
		return err
	}
	plan.noteLostOwners()
	plan.noteChangedOwners()
	slices.SortStableFunc(plan.Steps, compareSteps)
	plan.isChecked = true
	if s := plan.step(Ref{kindNamespace, plan.Namespace}); s != nil && s.writes() {
		s.note("admission checks the other objects after this step, and the restore stops there if it finds a new rejection")
		if plan.needsLimitsHold() {
			s.note("nobody can create objects in it until its limits are restored")
		}
	}
	exists := plan.planner.live.objects[Ref{kindNamespace, plan.Namespace}] != nil
	return c.dryRun(ctx, plan, func(s *Step) bool { return s.Action == Create && (exists || s.Kind == kindNamespace) })
}

// checkInRestoredNamespace repeats the dry run when the Namespace has been written, because its labels select the policies
// and webhooks. It stops the restore at a rejection that the plan has not shown.
func (c *Cluster) checkInRestoredNamespace(ctx context.Context, plan *Plan, progress Progress) error {
	if !plan.isChecked || !plan.writesNamespace() {
		return nil
	}
	steps := slices.DeleteFunc(slices.Clone(plan.Steps), func(s *Step) bool { return !s.writes() || s.Done || s.rejection != "" })
	start := time.Now()
	err := inParallel(ctx, c, "checking the plan", steps, func(ctx context.Context, step *Step) error {
		trial := *step // The plan that the operator has confirmed stays as it is.
		trial.saved, trial.toCreate = step.saved.DeepCopy(), step.toCreate.DeepCopy()
		return delay.Poll(ctx, time.Second, func(ctx context.Context) (bool, error) {
			_, err := c.tryWrite(ctx, &trial)
			isRejected := plan.isRejection(err)
			// Admission reads the Namespace from a cache, and the webhook of another namespace may still be starting.
			mayPass := step.Action == Create && apierrors.IsNotFound(err) || isRejected && isTemporary(err)
			if mayPass && time.Since(start) < c.RetryFor {
				return false, nil
			}
			if isRejected {
				step.Error = step.describe(err)
			}
			return true, ctx.Err()
		})
	})
	if err != nil {
		return fmt.Errorf("the restore was interrupted: run the command again to complete it: %w", err)
	}
	rejected := slices.DeleteFunc(steps, func(s *Step) bool { return s.Error == "" })
	if len(rejected) == 0 {
		return nil
	}
	for _, step := range rejected {
		progress(step, false)
	}
	return fmt.Errorf("only the Namespace was restored, because a dry run in it has rejected %d of the objects: fix the cause or use --exclude, "+
		"and run the command again; if they only need other objects from the snapshot, the next run restores them", len(rejected))
}

// tryWrite sends a step as a server-side dry run. It leaves out what the plan has checked and earlier steps provide, because
// a rejection for that would hide the decisions of policies and webhooks.
func (c *Cluster) tryWrite(ctx context.Context, step *Step) (warnings []string, err error) {
	if step.needsNamespaceWrite {
		ctx = admissionskip.With(ctx, admissionskip.PodSecurity)
	}
	warnings, err = c.writeWithWarnings(ctx, step, metav1.DryRunAll)
	switch {
	case err == nil, step.Action != Create:
	case step.Kind == kindPod && strings.Contains(err.Error(), "error looking up service account"):
		return c.writeWithWarnings(admissionskip.With(ctx, admissionskip.ServiceAccount), step, metav1.DryRunAll)
	case step.Kind == kindService && strings.Contains(err.Error(), "provided port is already allocated"):
		trial := *step
		trial.toCreate = step.toCreate.DeepCopy()
		delete(section(trial.toCreate, "spec"), "healthCheckNodePort")
		for _, port := range items(trial.toCreate, "spec", "ports") {
			delete(port, "nodePort")
		}
		return c.writeWithWarnings(ctx, &trial, metav1.DryRunAll)
	}
	return warnings, err
}

// dryRun tries the selected steps. An update that the API rejects as invalid, usually because a field is immutable, is left
// out. Any other rejection becomes a warning, because it may depend on an earlier step.
func (c *Cluster) dryRun(ctx context.Context, plan *Plan, selects func(*Step) bool) error {
	namespaceChanges := plan.writesNamespace() // Its labels select the policies that warn.
	steps := slices.DeleteFunc(slices.Clone(plan.Steps), func(s *Step) bool { return !selects(s) })
	return inParallel(ctx, c, "checking the plan", steps, func(ctx context.Context, step *Step) error {
		warnings, err := c.tryWrite(ctx, step)
		switch {
		case err == nil:
			if !namespaceChanges || step.Kind == kindNamespace {
				step.addAPIWarnings(warnings)
			}
		case step.Action == Revert && apierrors.IsInvalid(err) && !isPolicyDenial(err):
			step.Action = Keep
			step.Warning = "it cannot be reverted in place: " + step.adviceAfterRejection() + ". The API said: " + step.describe(err)
		case plan.isRejection(err):
			step.rejection = "it fails unless an earlier step removes the cause of this: " + step.describe(err)
			step.warn("%s", step.rejection)
		}
		return ctx.Err()
	})
}

// policyName finds the ValidatingAdmissionPolicy in an error of its own, whose default reason is Invalid.
var policyName = regexp.MustCompile(`ValidatingAdmissionPolicy '[^']*'`)

func isPolicyDenial(err error) bool { return policyName.MatchString(err.Error()) }

// isRejection reports whether the error of a dry run predicts that the step fails.
func (p *Plan) isRejection(err error) bool {
	if err != nil && strings.Contains(err.Error(), "failed calling webhook") { // The restore brings back those of its own namespace.
		return !isWebhookDown(err, p.Namespace)
	}
	return isDenial(err)
}

// isDenial reports whether the API has refused a write for a lasting reason. Policies and webhooks choose their own codes.
func isDenial(err error) bool {
	var status apierrors.APIStatus
	return errors.As(err, &status) && !apierrors.IsNotFound(err) && !isTemporary(err)
}

func (s *Step) addAPIWarnings(warnings []string) {
	for _, warning := range warnings {
		if s.Kind == kindSecret {
			warning = "(hidden, because it may quote a value)"
		}
		s.warn("the API warns: %s", warning)
	}
}

// adviceAfterRejection never suggests deleting an object that may take volumes with it. An operator rejects, for example,
// a return to a smaller volume size, and an admission policy may reject the update of any kind.
func (s *Step) adviceAfterRejection() string {
	if slices.Contains([]string{kindNamespace, kindClaim, kindStatefulSet}, s.Kind) || isCustomResource(s.saved) {
		return "undo the changes that you can by hand, because deleting it may also delete volumes and their data"
	}
	return "if a field is immutable, delete it and run the restore again"
}
