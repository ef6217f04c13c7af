package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Progress is called when a step has ended, or begins to wait.
type Progress = func(step *Step, retrying bool)

// Import creates the passive objects of a plan, and stores the held ones for Start.
func (c *Cluster) Import(ctx context.Context, plan *ImportPlan, progress Progress) error {
	for _, class := range plan.StorageClasses {
		if class.NeedsMapping {
			return fmt.Errorf("nothing was changed, because StorageClass %s %s", class.Name, class.describe())
		}
	}
	if err := c.ensureHoldPolicy(ctx); err != nil {
		return err
	}
	for _, namespace := range plan.Namespaces {
		if !needsImport(namespace) {
			continue
		}
		if err := c.importNamespace(ctx, namespace, plan.annotations[namespace.Namespace], progress); err != nil {
			return fmt.Errorf("import namespace %s: %w; run the command again to complete the import", namespace.Namespace, err)
		}
	}
	return nil
}

// needsImport is false for a started namespace. It is also false for one that exists here and gets nothing, as is usual
// for the namespace default, so that it is not held.
func needsImport(plan *Plan) bool {
	return importState(plan.Steps[0].live) == stateCopying || slices.ContainsFunc(plan.Steps, func(s *Step) bool {
		return s.Action == Hold || s.writes() || s.live != nil && isUnfinished(s.live)
	})
}

// importNamespace applies a plan whose first step is the Namespace. It sets the annotations when it has succeeded.
func (c *Cluster) importNamespace(ctx context.Context, plan *Plan, annotations map[string]string, progress Progress) error {
	state := importState(plan.Steps[0].live)
	if err := c.createMissing(ctx, plan.Steps[:1], progress); err != nil {
		return err
	}
	namespace, err := c.core("namespaces", "").Get(ctx, plan.Namespace, metav1.GetOptions{})
	if err != nil {
		return err
	}
	block := namespace.GetLabels()[importBlockLabel] != ""
	if state == "" && plan.Namespace != metav1.NamespaceSystem { // The policy must not stop the replacement of pods that already run here.
		pods, err := c.core("pods", plan.Namespace).List(ctx, metav1.ListOptions{Limit: 1})
		if err != nil {
			return err
		}
		block = len(pods.Items) == 0
	}
	during := stateCopying
	if state == stateHeld { // A complete import stays ready to start, even if the old cluster goes away now.
		during = stateHeld
	}
	if err := c.setImportState(ctx, plan.Namespace, state, during, block); err != nil {
		return err
	}
	byAction := map[Action][]*Step{}
	var clusterScoped, namespaced []*Step
	for _, s := range plan.Steps[1:] {
		byAction[s.Action] = append(byAction[s.Action], s)
		switch {
		case s.Action == Hold:
		case s.saved.GetNamespace() == "":
			clusterScoped = append(clusterScoped, s)
		default:
			namespaced = append(namespaced, s)
		}
	}
	if err := c.writeRecords(ctx, namespace, recordHeld, byAction[Hold]); err != nil {
		return err
	}
	for _, s := range byAction[Hold] {
		s.Done = true
		progress(s, false)
	}
	if err := c.writeRecords(ctx, namespace, recordCopied, byAction[Create]); err != nil {
		return err
	}
	for _, steps := range [][]*Step{clusterScoped, namespaced} {
		if err := c.createMissing(ctx, steps, progress); err != nil {
			return err
		}
	}
	// Until its record has changed, the next import repeats an update.
	if err := c.writeRecords(ctx, namespace, recordCopied, byAction[Update]); err != nil {
		return err
	}
	held, err := c.readRecords(ctx, namespace, recordHeld)
	if err != nil {
		return err
	}
	annotations[heldCountKey] = strconv.Itoa(len(held))
	if err := c.annotateNamespace(ctx, plan.Namespace, annotations); err != nil {
		return err
	}
	return c.setImportState(ctx, plan.Namespace, during, stateHeld, block)
}

// createMissing restores the objects that do not exist, makes the planned updates, and completes an interrupted run.
func (c *Cluster) createMissing(ctx context.Context, steps []*Step, progress Progress) error {
	steps = slices.DeleteFunc(slices.Clone(steps), func(s *Step) bool { return s.Action == Skip })
	err := inParallel(ctx, c, "looking for existing objects", steps, func(ctx context.Context, s *Step) (err error) {
		if s.live, err = c.lookUp(ctx, s.saved); err != nil {
			return fmt.Errorf("read %s: %w", s.Ref, err)
		}
		return nil
	})
	if err != nil {
		return err
	}
	plan := &Plan{restoresStatus: true}
	for _, s := range steps {
		switch {
		case s.live == nil, s.writes() && isUnconfiguredDefaultAccount(s.live):
			s.Action, s.toCreate = Create, forCreation(s.saved)
			if s.Kind == kindService && text(s.saved, "spec", "clusterIP") == "" {
				s.allocation = allocatesAtRandom
			}
			plan.Steps = append(plan.Steps, s)
			continue
		case s.live.GetDeletionTimestamp() != nil:
			return stillDeletingError(s.live)
		case s.Action == Update:
			plan.Steps = append(plan.Steps, s)
			continue
		case isUnfinished(s.live):
			plan.unfinished = append(plan.unfinished, s.saved)
		}
		if s.writes() {
			s.omit(noteExists)
		}
	}
	for _, s := range plan.creations(kindLimitRange) { // It follows the PVCs, which may be older than it is.
		s.movedTo = new(phasePolicies)
	}
	slices.SortStableFunc(plan.Steps, compareSteps)
	if err = c.Apply(ctx, plan, progress); err != nil && ctx.Err() != nil {
		return errors.New("the command was interrupted")
	}
	for _, s := range plan.Steps {
		if s.Error != "" {
			return fmt.Errorf("%s %s: %s: fix the cause or use --exclude", s.Action, s.Ref, s.Error)
		}
	}
	return err
}

// restoreStatus gives a custom resource or a finished Job its old status, so that finished work is not repeated. Such a
// Job has to exist, or `helm upgrade` would create and run it. It stays suspended until it has its status.
func (c *Cluster) restoreStatus(ctx context.Context, saved *object) error {
	isJob := refOf(saved).Kind == kindJob && hasFinished(saved)
	status := section(saved.DeepCopy(), "status")
	if len(status) == 0 || !isJob && !isCustomResource(saved) {
		return nil
	}
	client, err := c.resource(saved.GroupVersionKind(), saved.GetNamespace())
	if err != nil {
		return err
	}
	if status["observedGeneration"] == saved.GetGeneration() {
		status["observedGeneration"] = 1
	} else {
		delete(status, "observedGeneration")
	}
	if isJob { // Kubernetes requires an interim condition, which releases before 1.31 did not set.
		deleteKeys(status, "active", "ready", "terminating", "uncountedTerminatedPods")
		for final, interim := range map[string]string{"Complete": "SuccessCriteriaMet", "Failed": "FailureTarget"} {
			if conditions, _ := status["conditions"].([]any); hasCondition(saved, final) && !hasCondition(saved, interim) {
				status["conditions"] = append(conditions, map[string]any{"type": interim, "status": "True"})
			}
		}
	}
	if err = mergePatch(ctx, client, saved.GetName(), "status", status, "status"); err == nil && isJob {
		err = mergePatch(ctx, client, saved.GetName(), "spec", map[string]any{"suspend": field(saved, "spec", "suspend")})
	}
	if apierrors.IsNotFound(err) { // The kind has no status subresource, or the Job's TTL has expired.
		return nil
	}
	return err
}
