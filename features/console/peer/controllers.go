package peer

import (
	"cmp"
	"context"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"

	"github.com/tripod-cluster/tripod/features/console/consoleapi"
)

// workload is the summary of a controller, or of a pod.
type workload struct {
	consoleapi.Workload
	uid      types.UID
	selector *metav1.LabelSelector
	// cronJob is set for a Job that a CronJob controls.
	cronJob types.UID
}

func compareWorkloads(x, y *workload) int {
	return cmp.Or(cmp.Compare(x.Namespace, y.Namespace), cmp.Compare(x.Name, y.Name), cmp.Compare(x.Kind, y.Kind))
}

var controllerResources = [...]string{"deployments", "statefulsets", "daemonsets", "cronjobs", "jobs"}

// controllers has all objects of controllerResources.
type controllers struct {
	stored [len(controllerResources)]stored[workload]
	// sorted is in the order of compareWorkloads.
	sorted []*workload
}

func readControllers(ctx context.Context, source objectSource, previous controllers) (c controllers, firstErr error) {
	unchanged := true
	for i, resource := range controllerResources {
		var err error
		c.stored[i], err = readStored(ctx, source, resource, previous.stored[i], controllerOf)
		firstErr = cmp.Or(firstErr, err)
		unchanged = unchanged && slices.EqualFunc(c.stored[i], previous.stored[i], func(x, y storedItem[workload]) bool { return x.summary == y.summary })
	}
	if unchanged {
		return previous, firstErr
	}
	lastFinished := map[types.UID]*workload{} // by CronJob
	for _, item := range slices.Concat(c.stored[:]...) {
		w := item.summary
		c.sorted = append(c.sorted, w)
		if last := lastFinished[w.cronJob]; w.cronJob != "" && (w.State == stateFailed || w.State == stateComplete) && (last == nil || w.Created.After(last.Created)) {
			lastFinished[w.cronJob] = w
		}
	}
	for i, w := range c.sorted {
		if job := lastFinished[w.uid]; job != nil && job.State == stateFailed {
			c.sorted[i] = new(*w)
			c.sorted[i].State, c.sorted[i].Level = "Failing", consoleapi.LevelWarning
		}
	}
	slices.SortFunc(c.sorted, compareWorkloads)
	return c, firstErr
}

const (
	stateComplete  = "Complete"
	stateFailed    = "Failed"
	stateSuspended = "Suspended"
)

func newWorkload(kind string, object metav1.Object, selector *metav1.LabelSelector) *workload {
	return &workload{uid: object.GetUID(), selector: selector, Workload: consoleapi.Workload{
		Namespace: object.GetNamespace(), Kind: kind, Name: object.GetName(), Created: object.GetCreationTimestamp().UTC(),
	}}
}

func controllerOf(object runtime.Object) *workload {
	switch o := object.(type) {
	case *appsv1.Deployment:
		w := newWorkload("Deployment", o, o.Spec.Selector).withReplicas(o.Status.ReadyReplicas, ptr.Deref(o.Spec.Replicas, 1))
		stalled := func(c appsv1.DeploymentCondition) bool {
			return c.Type == appsv1.DeploymentProgressing && c.Status == corev1.ConditionFalse
		}
		if w.Level == consoleapi.LevelOK && slices.ContainsFunc(o.Status.Conditions, stalled) {
			w.State, w.Level = "Stalled", consoleapi.LevelWarning
		}
		return w
	case *appsv1.StatefulSet:
		return newWorkload("StatefulSet", o, o.Spec.Selector).withReplicas(o.Status.ReadyReplicas, ptr.Deref(o.Spec.Replicas, 1))
	case *appsv1.DaemonSet:
		return newWorkload("DaemonSet", o, o.Spec.Selector).withReplicas(o.Status.NumberReady, o.Status.DesiredNumberScheduled)
	case *batchv1.CronJob:
		w := newWorkload("CronJob", o, nil)
		w.State, w.Level = "Scheduled", consoleapi.LevelOK
		if ptr.Deref(o.Spec.Suspend, false) {
			w.State, w.Level = stateSuspended, consoleapi.LevelInfo
		}
		return w
	case *batchv1.Job:
		return jobOf(o)
	}
	return nil
}

func (w *workload) withReplicas(ready, desired int32) *workload {
	w.Ready, w.Desired = int(ready), int(desired)
	switch {
	case desired == 0:
		w.State, w.Level = "No replicas", consoleapi.LevelInfo
	case ready == 0:
		w.State, w.Level = "Unavailable", consoleapi.LevelCritical
	case ready < desired:
		w.State, w.Level = "Degraded", consoleapi.LevelWarning
	default:
		w.State, w.Level = "Available", consoleapi.LevelOK
	}
	return w
}

func jobOf(job *batchv1.Job) *workload {
	w := newWorkload("Job", job, job.Spec.Selector)
	w.Ready, w.Desired = int(job.Status.Succeeded), int(ptr.Deref(job.Spec.Completions, 1))
	if owner := metav1.GetControllerOfNoCopy(job); owner != nil && owner.Kind == "CronJob" {
		w.cronJob = owner.UID
	}
	has := func(condition batchv1.JobConditionType) bool {
		return slices.ContainsFunc(job.Status.Conditions, func(c batchv1.JobCondition) bool { return c.Type == condition && c.Status == corev1.ConditionTrue })
	}
	switch {
	case has(batchv1.JobFailed):
		w.State, w.Level = stateFailed, consoleapi.LevelWarning
	case has(batchv1.JobComplete):
		w.State, w.Level = stateComplete, consoleapi.LevelOK
	case has(batchv1.JobSuspended):
		w.State, w.Level = stateSuspended, consoleapi.LevelInfo
	default:
		w.State, w.Level = "Active", consoleapi.LevelInfo
	}
	return w
}
