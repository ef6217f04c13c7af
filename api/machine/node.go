package machine

import (
	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/autoscaling"
)

// PoweredOffTaint (NoSchedule) marks a Node from `controld node power off` until its host is on again. It is a taint
// because a node cannot change its own taints.
const PoweredOffTaint = "tripod.dev/powered-off"

// OffOnPurpose reports whether the operator or the autoscaler has switched the host off, or is doing so. Such a node
// has not failed. This is no proof that the host is off, and it may still have pods.
func OffOnPurpose(node *corev1.Node) bool { return OffByOperator(node) || autoscaling.Suspended(node) }

// OffByOperator reports whether the operator has switched the host off. Nothing may switch it on automatically.
func OffByOperator(node *corev1.Node) bool { return autoscaling.HasTaint(node, PoweredOffTaint) }
