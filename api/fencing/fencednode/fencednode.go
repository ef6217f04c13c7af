// Package fencednode defines what the leader records on the Node of a fenced host.
//
// An operator's out-of-service taint says that the whole host is off. The taint of fencing says less: the fenced pods
// have stopped, but exempt pods may still run and use their volumes.
package fencednode

import (
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/fencing"
)

const (
	// ReadyReason is the reason of a fenced node's Ready condition.
	ReadyReason = "NodeFenced"
	// ReleasedVolumesAnnotation lists, separated by commas, the PersistentVolumes that a fenced node can no longer use.
	ReleasedVolumesAnnotation = "tripod.dev/fenced-volumes"
)

// Taint returns the taint of a fenced node. Its effect is NoSchedule, so that no component of any version evicts exempt
// pods because of it, and so that an operator can add the usual NoExecute taint beside it.
func Taint() corev1.Taint {
	return corev1.Taint{Key: corev1.TaintNodeOutOfService, Value: fencing.TaintValue, Effect: corev1.TaintEffectNoSchedule}
}

// IsFencingTaint reports whether fencing set the taint.
func IsFencingTaint(t corev1.Taint) bool {
	t.TimeAdded = nil
	return t == Taint()
}

// Tainted reports whether the node has the taint of fencing.
func Tainted(node *corev1.Node) bool { return slices.ContainsFunc(node.Spec.Taints, IsFencingTaint) }

// OutOfServiceByOperator reports whether the node has an out-of-service taint that fencing did not set.
func OutOfServiceByOperator(node *corev1.Node) bool {
	return slices.ContainsFunc(node.Spec.Taints, func(t corev1.Taint) bool {
		return t.Key == corev1.TaintNodeOutOfService && !IsFencingTaint(t)
	})
}

// ReleasedVolumes returns the names of the PersistentVolumes that may be detached although the node reports them in use.
func ReleasedVolumes(node *corev1.Node) []string {
	if names := node.Annotations[ReleasedVolumesAnnotation]; names != "" && Tainted(node) {
		return strings.Split(names, ",")
	}
	return nil
}
