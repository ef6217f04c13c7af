package restorestate

import (
	"context"
	"errors"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"

	"github.com/tripod-cluster/tripod/features/applications"
	"github.com/tripod-cluster/tripod/store"
)

// SuspendedLabel is on the Jobs and pods that wait for the operator because they may have run since the snapshot. It is
// also the name of such a pod's scheduling gate.
const SuspendedLabel = applications.SuspendedLabel

// HeldWork names, as NAMESPACE/NAME, the work whose outcome a restore does not know.
type HeldWork struct {
	SuspendedJobs, GatedPods []string
	// OmittedJobs belong to CronJobs. A suspended one could block all later runs.
	OmittedJobs []string
}

// PreventReruns keeps Jobs, CronJobs and unscheduled pods from repeating work that was done after the snapshot. They get
// their progress from replaced. Those of which replaced knows nothing are held back.
//
// It must run after KeepFinishedPods. The arguments and the handling of errors are those of InvalidateAttachments.
func PreventReruns(ctx context.Context, restored, replaced *store.Store, encryptionConfig string, now time.Time) (HeldWork, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // ends the connections to KMS plugins
	if replaced == nil {
		replaced = store.New(store.Options{})
	}
	w := &workAmender{storageCodec: &storageCodec{encryptionConfig: encryptionConfig}, restored: restored, replaced: replaced}
	var restoredErr, replacedErr error
	w.restoredPods, restoredErr = w.podsByJob(ctx, restored)
	w.replacedPods, replacedErr = w.podsByJob(ctx, replaced)
	err := errors.Join(restoredErr, replacedErr,
		forEachKey(replaced, jobPrefix, func(kv *mvccpb.KeyValue) error { return w.keepApplicationJob(ctx, kv) }),
		forEachKey(restored, jobPrefix, func(kv *mvccpb.KeyValue) error { return w.amendJob(ctx, kv) }),
		forEachKey(restored, cronJobPrefix, func(kv *mvccpb.KeyValue) error { return w.amendCronJob(ctx, kv, now) }))
	for _, pod := range w.restoredPods[""] {
		err = errors.Join(err, w.gatePod(ctx, pod))
	}
	return w.held, err
}

// workAmender is one run of PreventReruns.
type workAmender struct {
	*storageCodec
	restored, replaced         *store.Store
	restoredPods, replacedPods map[types.UID][]storedPod // from podsByJob
	held                       HeldWork
}

type storedPod struct {
	*corev1.Pod
	kv *mvccpb.KeyValue
}

// podsByJob returns the pods of each Job by its UID. Other pods that have yet to run to completion are under "".
func (c *storageCodec) podsByJob(ctx context.Context, s *store.Store) (map[types.UID][]storedPod, error) {
	pods := map[types.UID][]storedPod{}
	return pods, forEachKey(s, podPrefix, func(kv *mvccpb.KeyValue) error {
		pod := &corev1.Pod{}
		if err := c.decode(ctx, podResource, kv, pod); err != nil {
			return err
		}
		if job := batchController(pod, "Job"); job != "" || awaitsCompletion(pod) {
			pods[job] = append(pods[job], storedPod{pod, kv})
		}
		return nil
	})
}

// batchController returns the UID of an object's controller if that is of the given kind of the batch API.
func batchController(object metav1.Object, kind string) types.UID {
	if owner := metav1.GetControllerOf(object); owner != nil && owner.Kind == kind && owner.APIVersion == "batch/v1" {
		return owner.UID
	}
	return ""
}

// keepApplicationJob copies a finished Job that a restored application has created since the snapshot. The application's
// newer manifests are applied again, and would create it a second time.
func (w *workAmender) keepApplicationJob(ctx context.Context, kv *mvccpb.KeyValue) error {
	job, old := &batchv1.Job{}, &batchv1.Job{}
	if err := w.decode(ctx, jobResource, kv, job); err != nil || !jobFinished(job) || findRecord(w.restored, job.Annotations[applications.Annotation]) == nil {
		return err
	}
	if w.get(ctx, w.restored, jobResource, string(kv.Key), old) && (old.UID == job.UID || !jobFinished(old)) || !hasKey(w.restored, namespacePrefix+job.Namespace) {
		return nil
	}
	return put(w.restored, kv.Key, kv.Value)
}

func (w *workAmender) amendJob(ctx context.Context, kv *mvccpb.KeyValue) error {
	job, latest := &batchv1.Job{}, &batchv1.Job{}
	if err := w.decode(ctx, jobResource, kv, job); err != nil || jobFinished(job) || job.DeletionTimestamp != nil {
		return err
	}
	known := w.get(ctx, w.replaced, jobResource, string(kv.Key), latest) && latest.UID == job.UID && (latest.DeletionTimestamp == nil || jobFinished(latest))
	// The scheduler could start an unscheduled pod before the Job controller has deleted it.
	for _, pod := range w.restoredPods[job.UID] {
		if known || pod.Spec.NodeName == "" {
			if err := deleteKey(w.restored, pod.kv.Key); err != nil {
				return err
			}
		}
	}
	continues := known
	if known {
		job.Spec, job.Status, job.Generation, job.Labels = latest.Spec, latest.Status, latest.Generation, latest.Labels
		for _, pod := range w.replacedPods[job.UID] {
			if !w.canKeepPod(ctx, job.UID, pod.Pod) {
				continues = false
			} else if err := put(w.restored, pod.kv.Key, pod.kv.Value); err != nil {
				return err
			}
		}
	}
	switch name := job.Namespace + "/" + job.Name; {
	case continues || jobFinished(job) || ptr.Deref(job.Spec.Suspend, false):
	case batchController(job, "CronJob") != "":
		w.held.OmittedJobs = append(w.held.OmittedJobs, name)
		return deleteKey(w.restored, kv.Key)
	default:
		job.Spec.Suspend = ptr.To(true)
		metav1.SetMetaDataLabel(&job.ObjectMeta, SuspendedLabel, "true")
		w.held.SuspendedJobs = append(w.held.SuspendedJobs, name)
	}
	return w.putObject(ctx, w.restored, jobResource, kv, job)
}

// canKeepPod is false for a running pod whose node, volumes or devices the snapshot lacks.
func (w *workAmender) canKeepPod(ctx context.Context, job types.UID, pod *corev1.Pod) bool {
	unchanged := func(old storedPod) bool { return old.UID == pod.UID && old.Spec.NodeName == pod.Spec.NodeName }
	return podFinished(pod) || pod.Spec.NodeName == "" || slices.ContainsFunc(w.restoredPods[job], unchanged) || w.dependenciesMatch(ctx, w.restored, w.replaced, pod)
}

// amendCronJob marks the runs since the snapshot as started.
func (w *workAmender) amendCronJob(ctx context.Context, kv *mvccpb.KeyValue, now time.Time) error {
	cronJob, latest := &batchv1.CronJob{}, &batchv1.CronJob{}
	if err := w.decode(ctx, cronJobResource, kv, cronJob); err != nil {
		return err
	}
	if w.get(ctx, w.replaced, cronJobResource, string(kv.Key), latest) && latest.UID == cronJob.UID {
		cronJob.Status.LastScheduleTime, cronJob.Status.LastSuccessfulTime = latest.Status.LastScheduleTime, latest.Status.LastSuccessfulTime
	} else {
		cronJob.Status.LastScheduleTime = &metav1.Time{Time: now}
	}
	return w.putObject(ctx, w.restored, cronJobResource, kv, cronJob)
}

// gatePod holds back an unscheduled pod that may have started since. The node of a scheduled pod knows whether it has run.
func (w *workAmender) gatePod(ctx context.Context, pod storedPod) error {
	latest, gate := &corev1.Pod{}, corev1.PodSchedulingGate{Name: SuspendedLabel}
	if pod.Spec.NodeName != "" || slices.Contains(pod.Spec.SchedulingGates, gate) {
		return nil
	}
	if w.get(ctx, w.replaced, podResource, string(pod.kv.Key), latest) && latest.UID == pod.UID && latest.Spec.NodeName == "" && !slices.Contains(latest.Spec.SchedulingGates, gate) {
		return nil
	}
	pod.Spec.SchedulingGates = append(pod.Spec.SchedulingGates, gate)
	metav1.SetMetaDataLabel(&pod.ObjectMeta, SuspendedLabel, "true")
	w.held.GatedPods = append(w.held.GatedPods, pod.Namespace+"/"+pod.Name)
	return w.putObject(ctx, w.restored, podResource, pod.kv, pod.Pod)
}
