package unmet

import (
	"fmt"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

// unsupportedFields names the fields of the pod that this node does not implement and cannot ignore without changing
// the pod's meaning. All are behind feature gates that are off unless controld.yaml enables them.
func unsupportedFields(pod *v1.Pod) []string {
	var out []string
	if pod.Spec.SchedulingGroup != nil {
		out = append(out, "schedulingGroup")
	}
	if len(pod.Spec.EvictionResponders) > 0 {
		out = append(out, "evictionResponders")
	}
	return out
}

// IgnoredSettings describes the fields and annotations of the pod that have no effect on this node. Running the pod
// without them is better than rejecting it.
func IgnoredSettings(pod *v1.Pod) []string {
	var out []string
	addIf := func(set bool, format string, args ...any) {
		if set {
			out = append(out, fmt.Sprintf(format, args...))
		}
	}
	for _, c := range pods.Containers(pod) {
		addIf(c.Lifecycle != nil && c.Lifecycle.StopSignal != nil, "stopSignal of container %s, unless containerd is 2.3 or newer", c.Name)
	}
	for _, a := range []string{"kubernetes.io/ingress-bandwidth", "kubernetes.io/egress-bandwidth"} {
		_, set := pod.Annotations[a]
		addIf(set && pod.Spec.HostNetwork, "annotation %s, because the pod uses the host network", a)
	}
	return out
}
