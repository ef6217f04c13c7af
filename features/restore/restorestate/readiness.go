package restorestate

import (
	"context"
	"errors"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"
	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
	"github.com/tripod-cluster/tripod/store"
)

// KeepReadiness keeps the nodes and pods ready that have become so since the snapshot. Their pods would otherwise leave
// their Services until the node reports again.
//
// It must run before KeepNodesDown and UpdatePodAddresses. The arguments and the handling of errors are those of
// InvalidateAttachments.
func KeepReadiness(ctx context.Context, restored, replaced *store.Store, encryptionConfig string) error {
	if replaced == nil {
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // ends the connections to KMS plugins
	c := &storageCodec{encryptionConfig: encryptionConfig}
	nodeErr := forEachKey(restored, nodePrefix, func(kv *mvccpb.KeyValue) error {
		node, latest := &corev1.Node{}, &corev1.Node{}
		if err := c.decode(ctx, nodeResource, kv, node); err != nil || kubenode.IsReady(node) {
			return err
		}
		if !c.get(ctx, replaced, nodeResource, string(kv.Key), latest) || latest.UID != node.UID || !kubenode.IsReady(latest) {
			return nil
		}
		others := slices.DeleteFunc(node.Status.Conditions, func(c corev1.NodeCondition) bool { return c.Type == corev1.NodeReady })
		node.Status.Conditions = append(others, kubenode.ReadyCondition(latest))
		return c.putObject(ctx, restored, nodeResource, kv, node)
	})
	return errors.Join(nodeErr, forEachKey(restored, podPrefix, func(kv *mvccpb.KeyValue) error {
		pod, latest := &corev1.Pod{}, &corev1.Pod{}
		if err := c.decode(ctx, podResource, kv, pod); err != nil || podReady(pod) || podFinished(pod) {
			return err
		}
		if !c.get(ctx, replaced, podResource, string(kv.Key), latest) || !podReady(latest) ||
			latest.UID != pod.UID || latest.Generation != pod.Generation || latest.Spec.NodeName != pod.Spec.NodeName {
			return nil
		}
		pod.Status = latest.Status
		return c.putObject(ctx, restored, podResource, kv, pod)
	}))
}

func podReady(pod *corev1.Pod) bool {
	return pod.DeletionTimestamp == nil &&
		slices.ContainsFunc(pod.Status.Conditions, func(c corev1.PodCondition) bool { return c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue })
}
