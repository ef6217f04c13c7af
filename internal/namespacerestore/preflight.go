package namespacerestore

import (
	"context"
	"slices"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Preflight completes a plan with what depends on admission control and on objects outside the namespace. It changes
// nothing in the cluster, and fails if an object that workloads depend on would be rejected.
func (c *Cluster) Preflight(ctx context.Context, plan *Plan) error {
	if err := c.planPolicyParameters(ctx, plan); err != nil {
		return err
	}
	if err := c.dryRun(ctx, plan, Revert); err != nil {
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
	plan.noteLostOwners()
	plan.noteChangedOwners()
	slices.SortStableFunc(plan.Steps, compareSteps)
	if plan.planner.live.objects[Ref{kindNamespace, plan.Namespace}] == nil {
		return nil
	}
	return c.dryRun(ctx, plan, Create)
}

// dryRun sends the steps with the given action as server-side dry runs. An update that the API rejects as invalid, usually
// because a field is immutable, is left out. Any other rejection becomes a warning, because it may depend on an earlier step.
func (c *Cluster) dryRun(ctx context.Context, plan *Plan, action Action) error {
	// The labels of the Namespace select the policies that warn.
	namespaceChanges := slices.ContainsFunc(plan.Steps, func(s *Step) bool { return s.Kind == kindNamespace && s.writes() })
	steps := slices.DeleteFunc(slices.Clone(plan.Steps), func(s *Step) bool { return s.Action != action })
	return inParallel(ctx, c, "checking the plan", steps, func(ctx context.Context, step *Step) error {
		warnings, err := c.writeWithWarnings(ctx, step, metav1.DryRunAll)
		switch {
		case err == nil:
			if !namespaceChanges || step.Kind == kindNamespace {
				step.addAPIWarnings(warnings)
			}
		case step.Action == Revert && apierrors.IsInvalid(err) && !isPolicyDenial(err):
			step.Action = Keep
			step.Warning = "it cannot be reverted in place: " + step.adviceAfterRejection() + ". The API said: " + step.describe(err)
		case isRejection(err) && !step.expects(err):
			step.rejection = "it fails unless an earlier step removes the cause of this: " + step.describe(err)
			step.warn("%s", step.rejection)
		}
		return ctx.Err()
	})
}

// isPolicyDenial recognizes the error of a ValidatingAdmissionPolicy, whose default reason is Invalid.
func isPolicyDenial(err error) bool {
	return strings.Contains(err.Error(), "ValidatingAdmissionPolicy '")
}

func isRejection(err error) bool {
	return !isTemporary(err) && (apierrors.IsForbidden(err) || apierrors.IsInvalid(err) || apierrors.IsBadRequest(err))
}

// expects reports whether a dry run was rejected for a cause that the plan has checked, and that earlier steps remove.
func (s *Step) expects(err error) bool {
	var causes []string
	switch s.Kind {
	case kindService:
		causes = []string{"provided port is already allocated"}
	case kindPod:
		causes = []string{"error looking up service account", " usage per ", " ratio per "}
	case kindClaim:
		causes = []string{" usage per "}
	}
	return s.awaitsPodSecurityLevel(err) || slices.ContainsFunc(causes, func(cause string) bool { return strings.Contains(err.Error(), cause) })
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
