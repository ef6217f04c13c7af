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
)

const fieldManager = "controld-restore"

// metadataBackoff lasts five seconds. Controllers update a new workload often, and each update is a conflict.
var metadataBackoff = wait.Backoff{Steps: 10, Duration: 10 * time.Millisecond, Factor: 2}

var errChangedMeanwhile = errors.New("another client changed it during the restore")

// Preflight sends each planned update as a server-side dry run. An update that the API rejects as invalid, usually
// because a field is immutable, becomes a warning. Creations cannot be checked, because they depend on each other.
func (c *Cluster) Preflight(ctx context.Context, plan *Plan) {
	for _, step := range plan.Steps {
		if step.Action != Revert {
			continue
		}
		err := retry.RetryOnConflict(retry.DefaultRetry, func() error { return c.write(ctx, step, metav1.DryRunAll) })
		if apierrors.IsInvalid(err) {
			step.Action = Keep
			step.Warning = "it cannot be reverted in place: " + step.adviceAfterRejection() + ". The API said: " + step.describe(err)
		}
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
	for current := range phaseNone {
		steps := slices.DeleteFunc(slices.Clone(plan.Steps), func(s *Step) bool { return s.phase() != current })
		if err := c.applyPhase(ctx, steps, progress); err != nil {
			return fmt.Errorf("the restore was interrupted: run the command again to complete it: %w", err)
		}
		for _, step := range steps {
			if step.Done {
				written = append(written, step.saved)
			} else {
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
	for _, saved := range written {
		if err := retry.OnError(metadataBackoff, isTemporary, func() error { return c.restoreMetadata(ctx, saved) }); err != nil {
			return fmt.Errorf("restore the owners and field managers of %q: %w: run the command again", refOf(saved), err)
		}
	}
	return nil
}

// applyPhase repeats the steps that fail temporarily. It returns an error only if ctx ends.
func (c *Cluster) applyPhase(ctx context.Context, steps []*Step, progress func(step *Step, retrying bool)) error {
	var firstFailure time.Time
	for {
		var again []*Step
		for _, step := range steps {
			err := retry.OnError(retry.DefaultRetry, isConcurrentWrite, func() error { return c.write(ctx, step) })
			if ctx.Err() != nil {
				return ctx.Err()
			}
			if err != nil && firstFailure.IsZero() {
				firstFailure = time.Now()
			}
			retrying, reported := isTemporary(err) && time.Since(firstFailure) < c.RetryFor, step.Error != ""
			step.Done, step.Error = err == nil, step.describe(err)
			if retrying {
				again = append(again, step)
			}
			if !retrying || !reported {
				progress(step, retrying)
			}
		}
		if steps = again; len(steps) == 0 {
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(time.Second):
		}
	}
}

func isConcurrentWrite(err error) bool {
	return apierrors.IsConflict(err) || apierrors.IsAlreadyExists(err)
}

func isTemporary(err error) bool {
	var transport *url.Error
	// A reverted ResourceQuota takes effect when its controller has updated the status.
	isQuotaError := apierrors.IsForbidden(err) && strings.Contains(err.Error(), "quota")
	var status apierrors.APIStatus
	return errors.As(err, &transport) || isConcurrentWrite(err) ||
		apierrors.IsTooManyRequests(err) || isQuotaError || errors.As(err, &status) && status.Status().Code >= 500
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

// write executes one step. It reads the object first, so it can be repeated after a request with an unknown outcome.
// dryRun applies only to a Revert step.
func (c *Cluster) write(ctx context.Context, step *Step, dryRun ...string) error {
	client, err := c.resource(step.saved.GroupVersionKind(), step.saved.GetNamespace())
	if err != nil {
		return err
	}
	live, err := client.Get(ctx, step.Name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) && step.Action == Create {
		if step.volume != nil {
			if err := c.reserveVolume(ctx, step.volume, step.toCreate); err != nil {
				return err
			}
		}
		for {
			_, err := client.Create(ctx, step.toCreate, metav1.CreateOptions{FieldManager: fieldManager})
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
	case len(changedFields(update, live)) == 0, step.Action == Create && isUnfinished(live):
		return nil
	case step.Action == Create && step.Ref != (Ref{"ServiceAccount", "default"}): // A controller creates that one with the namespace.
		return errChangedMeanwhile
	case step.Action == Revert && (live.GetUID() != step.live.GetUID() || len(changedFields(step.live, live)) > 0):
		return errChangedMeanwhile
	}
	_, err = client.Update(ctx, update, metav1.UpdateOptions{FieldManager: fieldManager, DryRun: dryRun})
	return err
}
