package restore

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/util/retry"

	"github.com/tripod-cluster/tripod/internal/kube/admissionskip"
	"github.com/tripod-cluster/tripod/internal/kube/apiwarnings"
)

const fieldManager = "controld-restore"

// cleanupTimeout bounds the requests that end the exemptions from webhooks, which an interrupt does not end.
const cleanupTimeout = time.Minute

// metadataBackoff lasts five seconds. Controllers update a new workload often, and each update is a conflict.
var metadataBackoff = wait.Backoff{Steps: 10, Duration: 10 * time.Millisecond, Factor: 2}

var (
	errChangedMeanwhile   = errors.New("another client changed it during the restore")
	errNoWorkloadRestored = errors.New("no workload was restored, because objects that workloads depend on failed: " +
		"fix the cause or use --exclude, and run the command again")
)

// Apply executes a plan and records the result in each step. It calls progress when a step has ended, or begins to wait.
func (c *Cluster) Apply(ctx context.Context, plan *Plan, progress func(step *Step, retrying bool)) (err error) {
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
		defer cancel()
		for _, exemption := range plan.exemptions {
			err = errors.Join(err, c.endExemption(ctx, plan, exemption))
		}
	}()
	if err := c.beginExemptions(ctx, plan); err != nil {
		return err
	}
	if err := c.beginLimitsHold(ctx, plan); err != nil {
		return err
	}
	if err := c.applyPhases(ctx, plan, progress); err != nil { // A failed object may be an owner, so the next run restores the metadata.
		return err
	}
	if err := c.restoreRecords(ctx, plan); err != nil { // They come last, so that the start refuses a partial restore.
		return fmt.Errorf("restore the held objects of namespace %s: %w: run the command again", plan.Namespace, err)
	}
	written := plan.written()
	if plan.restoresStatus {
		err := inParallel(ctx, c, "restoring the status", written, func(ctx context.Context, saved *object) error {
			if err := retry.OnError(metadataBackoff, isTemporary, func() error { return c.restoreStatus(ctx, saved) }); err != nil {
				return fmt.Errorf("restore the status of %q: %w", refOf(saved), err)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return c.restoreAllMetadata(ctx, plan, written, progress)
}

func (c *Cluster) applyPhases(ctx context.Context, plan *Plan, progress Progress) error {
	failed := 0
	var postponed []*Step
	for current := range phaseNone {
		steps := slices.DeleteFunc(slices.Clone(plan.Steps), func(s *Step) bool { return s.phase() != current })
		if current == phaseAfterWorkloads {
			steps = slices.Concat(postponed, steps)
		}
		left, err := c.applyPhase(ctx, steps, current == phaseConfiguration || current == phasePolicies, progress)
		if err != nil {
			return fmt.Errorf("the restore was interrupted: run the command again to complete it: %w", err)
		}
		postponed = append(postponed, left...)
		failures := len(slices.DeleteFunc(slices.Clone(steps), func(s *Step) bool { return s.Done })) - len(left)
		if failures > 0 && (current <= phaseData || current == phasePolicies) {
			return errors.Join(errNoWorkloadRestored, c.endUnusedLimitsHold(ctx, plan))
		}
		failed += failures
		if err := c.completePhase(ctx, plan, current, progress); err != nil {
			return err
		}
	}
	if failed > 0 {
		return fmt.Errorf("%d of the objects could not be restored: fix the cause or use --exclude, and run the command again", failed)
	}
	return nil
}

// completePhase checks or awaits what the later phases rely on.
func (c *Cluster) completePhase(ctx context.Context, plan *Plan, current phase, progress Progress) error {
	switch current {
	case phaseNamespace:
		if err := c.checkInRestoredNamespace(ctx, plan, progress); err != nil {
			return err
		}
		return c.awaitRootCA(ctx, plan)
	case phaseLimits:
		if err := c.awaitQuotas(ctx, plan); err != nil {
			return err
		}
		return c.endLimitsHold(ctx, plan)
	case phasePods:
		return c.awaitQuotaUsage(ctx, plan)
	case phaseWebhooks:
		if err := c.awaitWebhooks(ctx, plan); err != nil {
			return fmt.Errorf("the restore was interrupted: run the command again to complete it: %w", err)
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
			retrying, reported := (isTemporary(err) || step.awaitsPodSecurityLevel(err)) && time.Since(firstFailure) < c.RetryFor, step.Error != ""
			step.Done, step.Error = err == nil, step.describe(err)
			if step.Done && step.rejection != "" {
				step.Warning = removeClause(step.Warning, step.rejection)
			}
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

// unreadParameter matches the denial of an admission policy whose parameter is not in its cache, or was not read in time.
var unreadParameter = regexp.MustCompile(`no params found for policy binding|failed to configure binding: .*context deadline exceeded`)

func isTemporary(err error) bool {
	var transport *url.Error
	// The status of a ResourceQuota lags behind its limits, and behind deletions.
	isQuotaError := apierrors.IsForbidden(err) && (quotaRejection.MatchString(err.Error()) || strings.Contains(err.Error(), "insufficient quota"))
	// Admission reads the labels of a Namespace from a cache, which lags behind the start of an import. It also
	// caches policies.
	isHoldError := apierrors.IsForbidden(err) && strings.Contains(err.Error(), holdPolicyName) || isLimitsHoldError(err)
	isParameterError := err != nil && unreadParameter.MatchString(err.Error())
	// A Service is reported as invalid if the creation of its IPAddress fails.
	isAllocatorError := apierrors.IsInvalid(err) && strings.Contains(err.Error(), "failed to allocate IP") && !rejectedClusterIP.MatchString(err.Error())
	var status apierrors.APIStatus
	return errors.As(err, &transport) || isConcurrentWrite(err) || isParameterError || isAllocatorError ||
		apierrors.IsTooManyRequests(err) || isQuotaError || isHoldError || errors.As(err, &status) && status.Status().Code >= 500
}

// describe returns the text of an error, or "" for nil. A validation error may quote values, so for a Secret only the
// fields are named.
func (s *Step) describe(err error) string {
	switch {
	case err == nil:
		return ""
	case s.Kind == kindSecret && isPolicyDenial(err):
		return policyName.FindString(err.Error()) + " rejects it"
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
func (c *Cluster) write(ctx context.Context, step *Step, dryRun ...string) error {
	ctx = admissionskip.With(ctx, step.skips...)
	for {
		if step.skipsQuotas || len(dryRun) > 0 { // The plan has its own account of the quotas.
			ctx = admissionskip.With(ctx, admissionskip.ResourceQuota)
		}
		err := c.createOrUpdate(ctx, step, dryRun)
		if !step.skipsQuotas && step.isRejectedByRestoredQuota(err) {
			step.skipsQuotas = true
			continue
		}
		// In a dry run, the ports that an earlier step releases for a new Service are still taken.
		if step.Kind != kindService || len(dryRun) > 0 && step.Action == Create || !step.giveUpRejectedAddresses(err) {
			return err
		}
	}
}

func (c *Cluster) createOrUpdate(ctx context.Context, step *Step, dryRun []string) error {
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
		live, err = c.create(ctx, client, step, dryRun)
		if err != nil || len(dryRun) > 0 || step.Kind != kindService || !isIncompleteService(step.saved, live) {
			return err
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
	case len(changedFields(update, live)) == 0:
		return nil
	case step.Action == Create && step.Kind == kindService && isUnfinished(live) && isIncompleteService(step.saved, live):
	case step.Action == Create && isUnfinished(live):
		return nil
	case step.Action == Create && step.Ref != (Ref{kindAccount, "default"}): // A controller creates that one with the namespace.
		return errChangedMeanwhile
	case step.Action == Revert && (live.GetUID() != step.live.GetUID() || len(changedFields(step.live, live)) > 0):
		return errChangedMeanwhile
	}
	result, err := client.Update(keepingSize(ctx, update), update, metav1.UpdateOptions{FieldManager: fieldManager, DryRun: dryRun})
	if err != nil {
		return err
	}
	step.noteChangesByAPI(update, result)
	return nil
}

func (c *Cluster) create(ctx context.Context, client dynamic.ResourceInterface, step *Step, dryRun []string) (*object, error) {
	if step.volume != nil && len(dryRun) == 0 {
		if err := c.prepareVolume(ctx, step); err != nil {
			return nil, err
		}
	}
	content := step.toCreate
	if step.Kind == kindService {
		content = initialService(content)
	}
	result, err := client.Create(ctx, content, metav1.CreateOptions{FieldManager: fieldManager, DryRun: dryRun})
	if err != nil {
		return nil, err
	}
	step.noteChangesByAPI(content, result)
	return result, nil
}

// noteChangesByAPI names the fields in which defaults and admission have made the stored object differ from the one sent.
func (s *Step) noteChangesByAPI(sent, stored *object) {
	if s.changesByAPI != "" { // The dry run may have seen other admission settings.
		s.Note, s.changesByAPI = removeClause(s.Note, s.changesByAPI), ""
	}
	changes := slices.DeleteFunc(changedFields(sent, stored), func(f FieldChange) bool {
		return strings.HasSuffix(f.Path, ".nodePort") && s.allocation > allocatesNothing // The step warns of a new port.
	})
	if len(changes) > 0 {
		s.changesByAPI = "the API changes " + listPaths(changes)
		s.note("%s", s.changesByAPI)
	}
}
