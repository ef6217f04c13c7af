package nodefeed

import (
	"slices"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/autoscaling"
	"github.com/tripod-cluster/tripod/api/pool"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

var (
	projectedAnnotations = []string{pool.NodeReportKey, security.NodeAnnotation, security.WireGuardKeyAnnotation, security.WireGuardStateAnnotation, kubenode.CNISwitchAnnotation}
	projectedTaints      = []string{autoscaling.SuspendedTaint, autoscaling.DrainingTaint}
)

// Project returns the fields of a Node that noded reads outside the node agent, which watches its own Node in full. The
// result shares memory with n. A node that needs another field must tolerate peers of 0.2.0, which do not send it.
//
// The resource version and the heartbeat time of the Ready condition are included, but the feed updates them only together
// with another field.
func Project(n *v1.Node) *v1.Node {
	out := &v1.Node{
		ObjectMeta: metav1.ObjectMeta{Name: n.Name, UID: n.UID, ResourceVersion: n.ResourceVersion, DeletionTimestamp: n.DeletionTimestamp,
			Labels: n.Labels}, // A BGPPeer may select nodes by any label.
		Spec: v1.NodeSpec{PodCIDR: n.Spec.PodCIDR, PodCIDRs: n.Spec.PodCIDRs, Unschedulable: n.Spec.Unschedulable},
		Status: v1.NodeStatus{Addresses: n.Status.Addresses,
			NodeInfo: v1.NodeSystemInfo{BootID: n.Status.NodeInfo.BootID, ContainerRuntimeVersion: n.Status.NodeInfo.ContainerRuntimeVersion}},
	}
	for _, key := range projectedAnnotations {
		if value, ok := n.Annotations[key]; ok {
			metav1.SetMetaDataAnnotation(&out.ObjectMeta, key, value)
		}
	}
	for _, taint := range n.Spec.Taints {
		if slices.Contains(projectedTaints, taint.Key) {
			out.Spec.Taints = append(out.Spec.Taints, taint)
		}
	}
	if slices.Contains(n.Status.DeclaredFeatures, pool.NodeReportFeature) {
		out.Status.DeclaredFeatures = []string{pool.NodeReportFeature}
	}
	for _, c := range n.Status.Conditions {
		if c.Type != v1.NodeReady {
			continue
		}
		ready := v1.NodeCondition{Type: c.Type, Status: c.Status, LastHeartbeatTime: c.LastHeartbeatTime}
		if c.Status != v1.ConditionTrue {
			ready.Reason, ready.Message = c.Reason, c.Message
		}
		out.Status.Conditions = append(out.Status.Conditions, ready)
	}
	return out
}

// stableProjection returns the projection without the fields that change with every status update.
func stableProjection(n *v1.Node) *v1.Node {
	out := Project(n)
	out.ResourceVersion = ""
	for i := range out.Status.Conditions {
		out.Status.Conditions[i].LastHeartbeatTime = metav1.Time{}
	}
	return out
}
