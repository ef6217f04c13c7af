package applications

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/utils/ptr"

	"github.com/tripod-cluster/tripod/api/health"
)

// reportDegradedObjects compares an applied application with its live workloads and namespaces. It does not judge the
// readiness of pods, which changes with every rollout.
func (t *ManifestWatcher) reportDegradedObjects(ctx context.Context, r *Record, s *Status) error {
	var lines []string
	anyMissing := false
	for _, ref := range r.Objects {
		refusal, err := podCreationFailure(ctx, t.Workloads, ref)
		switch {
		case apierrors.IsNotFound(err):
			anyMissing, lines = true, append(lines, ref.String()+" does not exist")
		case err != nil:
			return fmt.Errorf("read %s of application %s: %w", ref, r.Name, err)
		case refusal != "":
			lines = append(lines, fmt.Sprintf("%s cannot create pods: %.2000s", ref, health.Printable(refusal)))
		default:
			continue
		}
		s.DegradedObjects = append(s.DegradedObjects, ref.String())
	}
	if len(lines) == 0 {
		return nil
	}
	if anyMissing {
		lines = append(lines, "to create the missing objects again, "+applyAgainAdvice)
	}
	s.State, s.Problem = Degraded, strings.TrimSpace(strings.Join(lines, "\n")+"\n"+s.Problem)
	return nil
}

// podCreationFailure returns why a workload's pods are refused, or "". It returns a NotFound error if a workload or a
// namespace does not exist, and ignores other kinds.
func podCreationFailure(ctx context.Context, kube kubernetes.Interface, ref Ref) (string, error) {
	namespace := cmp.Or(ref.Namespace, metav1.NamespaceDefault)
	switch ref.Group + "/" + ref.Kind {
	case "/Namespace":
		_, err := kube.CoreV1().Namespaces().Get(ctx, ref.Name, metav1.GetOptions{})
		return "", err
	case "batch/CronJob":
		cronJob, err := kube.BatchV1().CronJobs(namespace).Get(ctx, ref.Name, metav1.GetOptions{})
		if err != nil || len(cronJob.Status.Active) == 0 {
			return "", err
		}
		return jobCreationFailure(ctx, kube, namespace, cronJob.Status.Active[len(cronJob.Status.Active)-1].Name)
	case "batch/Job":
		return jobCreationFailure(ctx, kube, namespace, ref.Name)
	case "apps/Deployment":
		deployment, err := kube.AppsV1().Deployments(namespace).Get(ctx, ref.Name, metav1.GetOptions{})
		if err != nil {
			return "", err
		}
		for _, c := range deployment.Status.Conditions {
			if c.Type == appsv1.DeploymentReplicaFailure && c.Status == corev1.ConditionTrue && c.Reason == failedCreateReason &&
				time.Since(c.LastTransitionTime.Time) >= minRefusalTime {
				return cmp.Or(c.Message, c.Reason), nil
			}
		}
	case "apps/StatefulSet":
		set, err := kube.AppsV1().StatefulSets(namespace).Get(ctx, ref.Name, metav1.GetOptions{})
		if err != nil {
			return "", err
		}
		// While a pod is not ready, the next one may only be waiting for its turn.
		if set.Status.Replicas < ptr.Deref(set.Spec.Replicas, 1) && set.Status.ReadyReplicas == set.Status.Replicas {
			return lastCreationFailure(ctx, kube, set)
		}
	case "apps/DaemonSet":
		set, err := kube.AppsV1().DaemonSets(namespace).Get(ctx, ref.Name, metav1.GetOptions{})
		if err != nil {
			return "", err
		}
		if set.Status.CurrentNumberScheduled < set.Status.DesiredNumberScheduled || set.Status.ObservedGeneration < set.Generation {
			return lastCreationFailure(ctx, kube, set)
		}
	}
	return "", nil
}

const (
	failedCreateReason     = "FailedCreate"
	successfulCreateReason = "SuccessfulCreate"
	// minRefusalTime leaves out the refusals of a normal start, such as those for a ServiceAccount that does not exist yet.
	minRefusalTime = 30 * time.Second
)

// jobCreationFailure accepts a missing Job, because a finished one may have been deleted.
func jobCreationFailure(ctx context.Context, kube kubernetes.Interface, namespace, name string) (string, error) {
	job, err := kube.BatchV1().Jobs(namespace).Get(ctx, name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return "", nil
	}
	if err != nil || job.Status.Active > 0 || job.Status.CompletionTime != nil || ptr.Deref(job.Spec.Suspend, false) {
		return "", err
	}
	return lastCreationFailure(ctx, kube, job)
}

// lastCreationFailure reads the Events of a workload that lacks pods, because only a Deployment has a condition for that.
// Events outlast their cause, so a failure counts only if no pod was created after it.
func lastCreationFailure(ctx context.Context, kube kubernetes.Interface, workload metav1.Object) (string, error) {
	selector := metav1.ListOptions{FieldSelector: "involvedObject.uid=" + string(workload.GetUID())}
	events, err := kube.CoreV1().Events(workload.GetNamespace()).List(ctx, selector)
	if err != nil {
		return "", err
	}
	own := slices.DeleteFunc(events.Items, func(e corev1.Event) bool { return e.InvolvedObject.UID != workload.GetUID() })
	var lastCreation time.Time
	for _, e := range own {
		if e.Reason == successfulCreateReason && e.LastTimestamp.After(lastCreation) {
			lastCreation = e.LastTimestamp.Time
		}
	}
	failures := slices.DeleteFunc(own, func(e corev1.Event) bool {
		return e.Reason != failedCreateReason || !e.LastTimestamp.After(lastCreation)
	})
	if !slices.ContainsFunc(failures, func(e corev1.Event) bool { return time.Since(e.FirstTimestamp.Time) >= minRefusalTime }) {
		return "", nil
	}
	return slices.MaxFunc(failures, func(a, b corev1.Event) int { return a.LastTimestamp.Compare(b.LastTimestamp.Time) }).Message, nil
}
