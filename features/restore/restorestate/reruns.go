package restorestate

import (
	"context"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"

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
