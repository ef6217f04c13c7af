package restorestate

import (
	"context"
	"errors"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/fencing/fencednode"
	"github.com/tripod-cluster/tripod/api/fencing/podclass"
	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
	"github.com/tripod-cluster/tripod/store"
)

// DownReason is the reason of the Ready condition that KeepNodesDown sets. The condition's message has the next step.
const DownReason = "DownBeforeRestore"

// DownNodes is the result of KeepNodesDown.
type DownNodes struct {
	// Fenced and SwitchedOff name the nodes that were marked as unreachable.
	Fenced, SwitchedOff []string
	// OmittedPods names the pods that were removed from the restored state, as NAMESPACE/NAME.
	OmittedPods []string
}

// KeepNodesDown marks the nodes that are fenced or switched off in replaced as unreachable in restored, until they report
// again. It removes their pods that have been deleted since the snapshot, so that the controllers replace them at once.
// It does not keep a node fenced, because the node may still get a new lease from the replaced cluster.
//
// It must run after KeepMovedPods. The arguments and the handling of errors are those of InvalidateAttachments.
func KeepNodesDown(ctx context.Context, restored, replaced *store.Store, encryptionConfig string) (DownNodes, error) {
	var result DownNodes
	if replaced == nil {
		return result, nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // ends the connections to KMS plugins
	c := &storageCodec{encryptionConfig: encryptionConfig}
	down := map[string]bool{}
	nodeErr := forEachKey(restored, nodePrefix, func(kv *mvccpb.KeyValue) error {
		node, latest := &corev1.Node{}, &corev1.Node{}
		if !c.get(ctx, replaced, nodeResource, string(kv.Key), latest) || !fencednode.Tainted(latest) && !machine.OffOnPurpose(latest) {
			return nil
		}
		if err := c.decode(ctx, nodeResource, kv, node); err != nil || node.UID != latest.UID || machine.OffOnPurpose(node) && machine.OffOnPurpose(latest) {
			return err
		}
		names, message := &result.Fenced, "The node was fenced before the restore. Bring its host back, or power it off and run `kubectl taint node "+
			node.Name+" "+corev1.TaintNodeOutOfService+"=:NoExecute`."
		if machine.OffOnPurpose(latest) {
			names, message = &result.SwitchedOff, "The host was switched off before the restore. Run `controld node power on "+node.Name+"`."
		}
		markUnreachable(node, message)
		err := c.putObject(ctx, restored, nodeResource, kv, node)
		if err == nil {
			down[node.Name], *names = true, append(*names, node.Name)
		}
		return err
	})
	if len(down) == 0 {
		return result, nodeErr
	}
	podErr := forEachKey(restored, podPrefix, func(kv *mvccpb.KeyValue) error {
		pod := &corev1.Pod{}
		if err := c.decode(ctx, podResource, kv, pod); err != nil || !down[pod.Spec.NodeName] || !replaceable(pod) || c.mayBeRunning(ctx, replaced, string(kv.Key)) {
			return err
		}
		err := deleteKey(restored, kv.Key)
		if err == nil {
			result.OmittedPods = append(result.OmittedPods, pod.Namespace+"/"+pod.Name)
		}
		return err
	})
	return result, errors.Join(nodeErr, podErr)
}

// markUnreachable also sets the taint, because the scheduler may run before the node lifecycle controller. That
// controller removes the taint when the node reports.
func markUnreachable(node *corev1.Node, message string) {
	now, ready := metav1.Now(), kubenode.ReadyCondition(node)
	ready.Type, ready.Status, ready.LastTransitionTime = corev1.NodeReady, corev1.ConditionUnknown, now
	ready.Reason, ready.Message = DownReason, message
	others := slices.DeleteFunc(node.Status.Conditions, func(c corev1.NodeCondition) bool { return c.Type == corev1.NodeReady })
	node.Status.Conditions = append(others, ready)
	taint := corev1.Taint{Key: corev1.TaintNodeUnreachable, Effect: corev1.TaintEffectNoSchedule, TimeAdded: &now}
	if !slices.ContainsFunc(node.Spec.Taints, func(t corev1.Taint) bool { return t.MatchTaint(&taint) }) {
		node.Spec.Taints = append(node.Spec.Taints, taint)
	}
}

// replaceable is false for a pod that runs to completion: it may have succeeded before it was deleted, and then only its
// node has the result.
func replaceable(pod *corev1.Pod) bool {
	return pod.Spec.RestartPolicy == corev1.RestartPolicyAlways && len(pod.Finalizers) == 0 && !podclass.Classify(pod, nil).Exempt
}

// mayBeRunning reports whether s has a pod under the key that is unreadable, or is scheduled and unfinished. That
// includes the successor of a StatefulSet pod, beside which no replacement may start.
func (c *storageCodec) mayBeRunning(ctx context.Context, s *store.Store, key string) bool {
	pod := &corev1.Pod{}
	return hasKey(s, key) && (!c.get(ctx, s, podResource, key, pod) || pod.Spec.NodeName != "" && !podFinished(pod))
}
