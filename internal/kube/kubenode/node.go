// Package kubenode reads the readiness of a Node, and names the label that links a Node to a peer.
package kubenode

import corev1 "k8s.io/api/core/v1"

// PeerLabel holds the ID of the peer on a node's host, whether or not the node has the control-plane role. The leader
// sets it, and a node cannot change it.
const PeerLabel = corev1.LabelNamespaceNodeRestriction + "/tripod-peer"

// ReasonSandboxUnavailable is the reason of a true Ready condition while a node runs pods but cannot start new ones.
// Unlike a separate condition, a reason cannot outlast a rollback of noded.
const ReasonSandboxUnavailable = "PodSandboxUnavailable"

// ReasonCriticalProblem is the reason of a true Ready condition while a node has another critical warning, such as
// failing Service rules. The condition's message describes it.
const ReasonCriticalProblem = "CriticalProblem"

// ReadyCondition returns the Ready condition, or the zero value if the Node is nil or has never reported.
func ReadyCondition(node *corev1.Node) corev1.NodeCondition {
	if node != nil {
		for _, c := range node.Status.Conditions {
			if c.Type == corev1.NodeReady {
				return c
			}
		}
	}
	return corev1.NodeCondition{}
}

// IsReady reports whether the Ready condition is True. A nil Node is not ready.
func IsReady(node *corev1.Node) bool {
	return ReadyCondition(node).Status == corev1.ConditionTrue
}
