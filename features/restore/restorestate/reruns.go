package restorestate

import (
	"context"
	"errors"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"

	"github.com/tripod-cluster/tripod/store"
)

const (
	podPrefix     = "/registry/pods/"
	jobPrefix     = "/registry/jobs/"
	cronJobPrefix = "/registry/cronjobs/"
)

var (
	podResource     = corev1.Resource("pods")
	jobResource     = batchv1.Resource("jobs")
	cronJobResource = batchv1.Resource("cronjobs")
)

// Reruns names, as NAMESPACE/NAME, the objects in a snapshot whose work may have been done since and may be done again
// after a restore.
type Reruns struct {
	// Pods are the unscheduled pods that run to completion. Scheduled pods are omitted, because a node records its
	// pods' results until it is reset.
	Pods []string
	// Jobs are the unfinished Jobs. They will recreate the pods that they created after the snapshot.
	Jobs []string
	// CronJobs are the CronJobs that are not suspended. Each will repeat its latest run if the snapshot does not record
	// it.
	CronJobs []string
}

// FindReruns returns the objects in a restored state that may run again. It does not change the state. encryptionConfig
// and errors are as for InvalidateAttachments.
func FindReruns(ctx context.Context, restored *store.Store, encryptionConfig string) (Reruns, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // ends the connections to KMS plugins
	c := &storageCodec{encryptionConfig: encryptionConfig}
	var found Reruns
	err := errors.Join(
		forEachKey(restored, podPrefix, func(kv *mvccpb.KeyValue) error {
			pod := &corev1.Pod{}
			err := c.decode(ctx, podResource, kv, pod)
			if err == nil && awaitsCompletion(pod) && pod.Spec.NodeName == "" {
				found.Pods = append(found.Pods, pod.Namespace+"/"+pod.Name)
			}
			return err
		}),
		forEachKey(restored, jobPrefix, func(kv *mvccpb.KeyValue) error {
			job := &batchv1.Job{}
			err := c.decode(ctx, jobResource, kv, job)
			if err == nil && job.DeletionTimestamp == nil && !ptr.Deref(job.Spec.Suspend, false) && !jobFinished(job) {
				found.Jobs = append(found.Jobs, job.Namespace+"/"+job.Name)
			}
			return err
		}),
		forEachKey(restored, cronJobPrefix, func(kv *mvccpb.KeyValue) error {
			cronJob := &batchv1.CronJob{}
			err := c.decode(ctx, cronJobResource, kv, cronJob)
			if err == nil && cronJob.DeletionTimestamp == nil && !ptr.Deref(cronJob.Spec.Suspend, false) {
				found.CronJobs = append(found.CronJobs, cronJob.Namespace+"/"+cronJob.Name)
			}
			return err
		}))
	return found, err
}

// KeepFinishedPods gives each pod that is unfinished in restored, and has finished in replaced, its node and its final
// status, so that it does not run again, even on a node that was reset meanwhile. It returns their names as
// NAMESPACE/NAME. The pod keeps the finalizers of the snapshot, so a Job, whose counts were rolled back too, counts it once.
//
// A pod that still runs is left alone. Binding it would bypass the scheduler, whose decisions on the pod's PVCs, devices
// and share of the node were rolled back.
//
// The arguments and the handling of errors are those of InvalidateAttachments.
func KeepFinishedPods(ctx context.Context, restored, replaced *store.Store, encryptionConfig string) ([]string, error) {
	if replaced == nil {
		return nil, nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // ends the connections to KMS plugins
	c := &storageCodec{encryptionConfig: encryptionConfig}
	var kept []string
	err := forEachKey(restored, podPrefix, func(kv *mvccpb.KeyValue) error {
		pod, latest := &corev1.Pod{}, &corev1.Pod{}
		if err := c.decode(ctx, podResource, kv, pod); err != nil || !awaitsCompletion(pod) {
			return err
		}
		if !c.get(ctx, replaced, podResource, string(kv.Key), latest) || latest.UID != pod.UID || latest.Spec.NodeName == "" || !podFinished(latest) {
			return nil
		}
		pod.Spec, pod.Status, pod.Generation = latest.Spec, latest.Status, latest.Generation
		err := c.putObject(ctx, restored, podResource, kv, pod)
		if err == nil {
			kept = append(kept, pod.Namespace+"/"+pod.Name)
		}
		return err
	})
	return kept, err
}

// awaitsCompletion reports whether a pod runs to completion and has not finished.
func awaitsCompletion(pod *corev1.Pod) bool {
	completes := pod.Spec.RestartPolicy == corev1.RestartPolicyNever || pod.Spec.RestartPolicy == corev1.RestartPolicyOnFailure
	return completes && pod.DeletionTimestamp == nil && !podFinished(pod)
}

func podFinished(pod *corev1.Pod) bool {
	return pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed
}

func jobFinished(job *batchv1.Job) bool {
	return slices.ContainsFunc(job.Status.Conditions, func(c batchv1.JobCondition) bool {
		return (c.Type == batchv1.JobComplete || c.Type == batchv1.JobFailed) && c.Status == corev1.ConditionTrue
	})
}
