package restorestate

import (
	"context"
	"errors"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"
	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/store"
)

const systemNamespaceKey = "/registry/namespaces/kube-system"

// UpdatePodAddresses gives each pod in restored the addresses that it has in replaced, or none if it no longer runs there.
// Its addresses from the snapshot may belong to another pod by now, to which network policies would grant its access
// until the node reports again.
//
// It changes a pod only if replaced knows what became of it. That is not the case if replaced belongs to another cluster,
// or is older than the pod's record. The arguments and the handling of errors are those of InvalidateAttachments.
func UpdatePodAddresses(ctx context.Context, restored, replaced *store.Store, encryptionConfig string) error {
	if replaced == nil {
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // ends the connections to KMS plugins
	c := &storageCodec{encryptionConfig: encryptionConfig}
	if !c.sameCluster(ctx, restored, replaced) {
		return nil
	}
	return forEachKey(restored, podPrefix, func(kv *mvccpb.KeyValue) error {
		if kv.ModRevision > replaced.Revision() {
			return nil
		}
		pod, latest := &corev1.Pod{}, &corev1.Pod{}
		if err := c.decode(ctx, podResource, kv, pod); err != nil || pod.Spec.HostNetwork || podFinished(pod) {
			return err
		}
		exists := c.get(ctx, replaced, podResource, string(kv.Key), latest)
		if !exists && hasKey(replaced, string(kv.Key)) {
			return errors.New("the pod cannot be read in the replaced state")
		}
		var current corev1.PodStatus
		if exists && latest.UID == pod.UID && latest.Spec.NodeName == pod.Spec.NodeName && !podFinished(latest) {
			current = latest.Status
		}
		if slices.Equal(pod.Status.PodIPs, current.PodIPs) {
			return nil
		}
		pod.Status.PodIP, pod.Status.PodIPs = current.PodIP, current.PodIPs
		return c.putPod(ctx, restored, kv, pod)
	})
}

// sameCluster reports whether both states stem from one cluster, which the UID of the namespace kube-system identifies.
func (c *storageCodec) sameCluster(ctx context.Context, restored, replaced *store.Store) bool {
	resource := corev1.Resource("namespaces")
	var old, latest corev1.Namespace
	return c.get(ctx, restored, resource, systemNamespaceKey, &old) && c.get(ctx, replaced, resource, systemNamespaceKey, &latest) && old.UID == latest.UID
}
