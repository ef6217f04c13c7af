package restorestate

import (
	"context"
	"errors"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/klog/v2"

	"github.com/tripod-cluster/tripod/store"
)

// RemoveStaleTaints removes the taints that would take pods or volumes from a node that has been repaired since the
// snapshot, and returns them as "NODE TAINT". An out-of-service taint stays only if replaced confirms it. Another NoExecute
// taint is removed if replaced lacks it and it would evict a restored pod, or is on a device.
//
// The arguments and the handling of errors are those of InvalidateAttachments.
func RemoveStaleTaints(ctx context.Context, restored, replaced *store.Store, encryptionConfig string) (removed []string, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // ends the connections to KMS plugins
	c := &storageCodec{encryptionConfig: encryptionConfig}
	tolerationsByNode := map[string][][]corev1.Toleration{}
	podErr := forEachKey(restored, podPrefix, func(kv *mvccpb.KeyValue) error {
		pod := &corev1.Pod{}
		err := c.decode(ctx, podResource, kv, pod)
		tolerationsByNode[pod.Spec.NodeName] = append(tolerationsByNode[pod.Spec.NodeName], pod.Spec.Tolerations)
		return err
	})
	err = forEachKey(restored, nodePrefix, func(kv *mvccpb.KeyValue) error {
		node, latest := &corev1.Node{}, &corev1.Node{}
		if err := c.decode(ctx, nodeResource, kv, node); err != nil {
			return err
		}
		known, before := replaced != nil && c.get(ctx, replaced, nodeResource, string(kv.Key), latest), len(removed)
		node.Spec.Taints = slices.DeleteFunc(node.Spec.Taints, func(taint corev1.Taint) bool {
			harmful := taint.Key == corev1.TaintNodeOutOfService || known && evictsAny(taint, tolerationsByNode[node.Name])
			if !harmful || slices.ContainsFunc(latest.Spec.Taints, func(t corev1.Taint) bool { return t.MatchTaint(&taint) }) {
				return false
			}
			removed = append(removed, node.Name+" "+taint.ToString())
			return true
		})
		if len(removed) == before {
			return nil
		}
		return c.putObject(ctx, restored, nodeResource, kv, node)
	})
	ofDevices, deviceErr := c.removeStaleDeviceTaints(ctx, restored, replaced)
	return append(removed, ofDevices...), errors.Join(podErr, err, deviceErr)
}

func evictsAny(taint corev1.Taint, tolerationsByPod [][]corev1.Toleration) bool {
	toleratesForever := func(t corev1.Toleration) bool {
		return t.TolerationSeconds == nil && t.ToleratesTaint(klog.Background(), &taint, true)
	}
	return taint.Effect == corev1.TaintEffectNoExecute &&
		slices.ContainsFunc(tolerationsByPod, func(tolerations []corev1.Toleration) bool { return !slices.ContainsFunc(tolerations, toleratesForever) })
}
