package namespacerestore

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/util/retry"

	"github.com/tripod-cluster/tripod/internal/kube/apiwarnings"
)

const fieldManager = "controld-restore"

// metadataBackoff lasts five seconds. Controllers update a new workload often, and each update is a conflict.
var metadataBackoff = wait.Backoff{Steps: 10, Duration: 10 * time.Millisecond, Factor: 2}

var errChangedMeanwhile = errors.New("another client changed it during the restore")

// Preflight sends the planned updates and new workloads as server-side dry runs, and adds the API's warnings to the plan.
// An update that the API rejects as invalid, usually because a field is immutable, becomes a warning. A rejected
// creation does not, because it may depend on an earlier step.
func (c *Cluster) Preflight(ctx context.Context, plan *Plan) {
	namespaceChanges := slices.ContainsFunc(plan.Steps, func(s *Step) bool { return s.Kind == kindNamespace && s.writes() })
	for _, step := range plan.Steps {
		if step.Action != Revert && (step.phase() != phaseWorkloads || namespaceChanges) {
			continue
		}
		warnings, err := c.writeWithWarnings(ctx, step, metav1.DryRunAll)
		switch {
		case step.Action == Revert && apierrors.IsInvalid(err):
			step.Action = Keep
			step.Warning = "it cannot be reverted in place: " + step.adviceAfterRejection() + ". The API said: " + step.describe(err)
		case !namespaceChanges || step.Kind == kindNamespace: // The labels of the Namespace select the policies that warn.
			step.addAPIWarnings(warnings)
		}
	}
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

// Apply executes a plan and records the result in each step. It calls progress when a step has ended, or begins to wait.
func (c *Cluster) Apply(ctx context.Context, plan *Plan, progress func(step *Step, retrying bool)) error {
	written, failed := slices.Clone(plan.unfinished), 0
	var postponed []*Step
	for current := range phaseNone {
		steps := slices.DeleteFunc(slices.Clone(plan.Steps), func(s *Step) bool { return s.phase() != current })
		if current == phaseAfterWorkloads {
			steps = slices.Concat(postponed, steps)
		}
		left, err := c.applyPhase(ctx, steps, current == phaseConfiguration, progress)
		if err != nil {
			return fmt.Errorf("the restore was interrupted: run the command again to complete it: %w", err)
		}
		postponed = append(postponed, left...)
		for _, step := range steps {
			if step.Done {
				written = append(written, step.saved)
			} else if !slices.Contains(left, step) {
				failed++
			}
		}
		if failed > 0 && current <= phaseData {
			return errors.New("no workload was restored, because objects that workloads depend on failed: fix the cause or use --exclude, and run the command again")
		}
	}
	if failed > 0 { // A failed object may be an owner, so the next run restores the metadata.
		return fmt.Errorf("%d of the objects could not be restored: fix the cause or use --exclude, and run the command again", failed)
	}
	if err := c.restoreRecords(ctx, plan); err != nil { // They come last, so that the start refuses a partial restore.
		return fmt.Errorf("restore the held objects of namespace %s: %w: run the command again", plan.Namespace, err)
	}
	for _, saved := range written {
		if plan.restoresStatus {
			if err := retry.OnError(metadataBackoff, isTemporary, func() error { return c.restoreStatus(ctx, saved) }); err != nil {
				return fmt.Errorf("restore the status of %q: %w", refOf(saved), err)
			}
		}
		if err := retry.OnError(metadataBackoff, isTemporary, func() error { return c.restoreMetadata(ctx, saved) }); err != nil {
			return fmt.Errorf("restore the owners and field managers of %q: %w: run the command again", refOf(saved), err)
		}
	}
	return nil
}

// applyPhase repeats the steps that fail temporarily. It returns an error only if ctx ends. With mayPostpone, it
// returns the remaining steps once they only wait for a webhook in their own namespace.
func (c *Cluster) applyPhase(ctx context.Context, steps []*Step, mayPostpone bool, progress func(step *Step, retrying bool)) ([]*Step, error) {
	var firstFailure time.Time
	for {
		var again []*Step
		postpone := mayPostpone
		for _, step := range steps {
			if slices.ContainsFunc(again, step.mustFollow) {
				again = append(again, step)
				continue
			}
			warnings, err := c.writeWithWarnings(ctx, step)
			step.addAPIWarnings(warnings)
			if ctx.Err() != nil {
				return nil, ctx.Err()
			}
			if err != nil && firstFailure.IsZero() {
				firstFailure = time.Now()
			}
			retrying, reported := isTemporary(err) && time.Since(firstFailure) < c.RetryFor, step.Error != ""
			step.Done, step.Error = err == nil, step.describe(err)
			if retrying {
				postpone = postpone && isWebhookDown(err, step.saved.GetNamespace())
				again = append(again, step)
			} else if err != nil && isWebhookDown(err, step.saved.GetNamespace()) {
				step.Error += "; the webhook runs in this namespace: if it blocks its own pods, set its failurePolicy to Ignore until the command has succeeded"
			}
			if !retrying || !reported {
				progress(step, retrying)
			}
		}
		if steps = again; len(steps) == 0 || postpone {
			return steps, nil
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(time.Second):
		}
	}
}

// isWebhookDown reports whether a request failed at a webhook in the namespace. Only the error's text has the URL.
func isWebhookDown(err error, namespace string) bool {
	return strings.Contains(err.Error(), "failed calling webhook") && strings.Contains(err.Error(), "."+namespace+".svc")
}

func isConcurrentWrite(err error) bool {
	return apierrors.IsConflict(err) || apierrors.IsAlreadyExists(err)
}

func isTemporary(err error) bool {
	var transport *url.Error
	// A reverted ResourceQuota takes effect when its controller has updated the status.
	isQuotaError := apierrors.IsForbidden(err) && strings.Contains(err.Error(), "quota")
	// Admission reads the labels of a Namespace from a cache, which lags behind the start of an import.
	isHoldError := apierrors.IsForbidden(err) && strings.Contains(err.Error(), holdPolicyName)
	var status apierrors.APIStatus
	return errors.As(err, &transport) || isConcurrentWrite(err) ||
		apierrors.IsTooManyRequests(err) || isQuotaError || isHoldError || errors.As(err, &status) && status.Status().Code >= 500
}

// describe returns the text of an error, or "" for nil. A validation error may quote values, so for a Secret only the
// fields are named.
func (s *Step) describe(err error) string {
	switch {
	case err == nil:
		return ""
	case s.Kind == kindSecret && apierrors.IsInvalid(err):
		return fmt.Sprintf("the fields %q are invalid or immutable", invalidFields(err))
	}
	return err.Error()
}

// invalidFields returns the paths of the fields that a validation error names.
func invalidFields(err error) []string {
	var status apierrors.APIStatus
	if !apierrors.IsInvalid(err) || !errors.As(err, &status) || status.Status().Details == nil {
		return nil
	}
	var fields []string
	for _, cause := range status.Status().Details.Causes {
		fields = append(fields, cause.Field)
	}
	return fields
}

// writeWithWarnings repeats write after a conflict, and returns the API's warnings if it succeeds.
func (c *Cluster) writeWithWarnings(ctx context.Context, step *Step, dryRun ...string) (warnings []string, err error) {
	ctx = apiwarnings.Collect(ctx, &warnings)
	if err := retry.OnError(retry.DefaultRetry, isConcurrentWrite, func() error { return c.write(ctx, step, dryRun...) }); err != nil {
		return nil, err
	}
	// A deprecated API version, such as that of Endpoints, says nothing about the result of the restore.
	deprecation := step.saved.GetAPIVersion() + " " + step.saved.GetKind() + " is deprecated"
	return slices.DeleteFunc(warnings, func(w string) bool { return strings.HasPrefix(w, deprecation) }), nil
}

// write executes one step. It reads the object first, so it can be repeated after a request with an unknown outcome.
// dryRun must not be set for the creation of a PVC or a Service.
func (c *Cluster) write(ctx context.Context, step *Step, dryRun ...string) error {
	client, err := c.resource(step.saved.GroupVersionKind(), step.saved.GetNamespace())
	if err != nil {
		return err
	}
	if step.scaleTarget != nil {
		if err := c.confirmNotScaledUp(ctx, step.scaleTarget); err != nil {
			return err
		}
	}
	live, err := client.Get(ctx, step.Name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) && step.Action == Create {
		if step.volume != nil {
			if err := c.reserveVolume(ctx, step.volume, step.toCreate); err != nil {
				return err
			}
		}
		for {
			_, err := client.Create(ctx, step.toCreate, metav1.CreateOptions{FieldManager: fieldManager, DryRun: dryRun})
			if step.Kind != kindService || !step.dropUnavailableAddresses(rejectedServiceFields(err)) {
				return err
			}
		}
	}
	if err != nil {
		return err
	}
	update := forUpdate(step.saved, live)
	switch {
	case live.GetDeletionTimestamp() != nil, step.volume != nil && volumeName(live) != step.volume.Name:
		return errChangedMeanwhile
	case restoreToken(step.toCreate) != "" && restoreToken(live) != restoreToken(step.toCreate): // A StatefulSet was faster.
		return errChangedMeanwhile
	case len(changedFields(update, live)) == 0, step.Action == Create && isUnfinished(live):
		return nil
	case step.Action == Create && step.Ref != (Ref{kindAccount, "default"}): // A controller creates that one with the namespace.
		return errChangedMeanwhile
	case step.Action == Revert && (live.GetUID() != step.live.GetUID() || len(changedFields(step.live, live)) > 0):
		return errChangedMeanwhile
	}
	_, err = client.Update(ctx, update, metav1.UpdateOptions{FieldManager: fieldManager, DryRun: dryRun})
	return err
}
