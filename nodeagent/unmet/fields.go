package unmet

import (
	"fmt"
	"slices"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

// unsupportedFields names the fields of the pod that this node does not implement and cannot ignore without changing
// the pod's meaning. All are behind feature gates that are off unless controld.yaml enables them.
func unsupportedFields(pod *v1.Pod) []string {
	var out []string
	addIf := func(set bool, field string) {
		if set && !slices.Contains(out, field) {
			out = append(out, field)
		}
	}
	spec := &pod.Spec
	addIf(spec.SchedulingGroup != nil, "schedulingGroup")
	addIf(len(spec.EvictionResponders) > 0, "evictionResponders")
	for _, c := range pods.Containers(pod) {
		for _, p := range []*v1.Probe{c.LivenessProbe, c.ReadinessProbe, c.StartupProbe} {
			if p != nil {
				addIf(p.HTTPGet != nil && p.HTTPGet.Protocol != nil, "httpGet.protocol")
				addIf(p.GRPC != nil && p.GRPC.Mode != nil, "grpc.mode")
			}
		}
		if c.Lifecycle == nil {
			continue
		}
		for _, h := range []*v1.LifecycleHandler{c.Lifecycle.PostStart, c.Lifecycle.PreStop} {
			addIf(h != nil && h.HTTPGet != nil && h.HTTPGet.Protocol != nil, "httpGet.protocol")
		}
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
