package unmet

import (
	"fmt"
	"slices"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

// notDone are the fields of the pod, by their names, that are refused since without
// them the pod would be another than the one asked for. All are behind feature gates
// that are off unless controld.yaml says otherwise.
func notDone(pod *v1.Pod) []string {
	var out []string
	is := func(set bool, field string) {
		if set && !slices.Contains(out, field) {
			out = append(out, field)
		}
	}
	spec := &pod.Spec
	is(spec.SchedulingGroup != nil, "schedulingGroup")
	is(len(spec.EvictionResponders) > 0, "evictionResponders")
	for i := range spec.Volumes {
		v := &spec.Volumes[i]
		is(v.EmptyDir != nil && v.EmptyDir.Mode != nil, "emptyDir.mode")
		is(ownedFiles(v), "user and defaultUser of files in volumes")
	}
	for _, c := range pods.Containers(pod) {
		for _, p := range []*v1.Probe{c.LivenessProbe, c.ReadinessProbe, c.StartupProbe} {
			if p != nil {
				is(p.HTTPGet != nil && p.HTTPGet.Protocol != nil, "httpGet.protocol")
				is(p.GRPC != nil && p.GRPC.Mode != nil, "grpc.mode")
			}
		}
		if c.Lifecycle == nil {
			continue
		}
		for _, h := range []*v1.LifecycleHandler{c.Lifecycle.PostStart, c.Lifecycle.PreStop} {
			is(h != nil && h.HTTPGet != nil && h.HTTPGet.Protocol != nil, "httpGet.protocol")
		}
	}
	return out
}

// ownedFiles says whether the volume is to have files of another user than root.
func ownedFiles(v *v1.Volume) bool {
	items := func(l []v1.KeyToPath) bool {
		return slices.ContainsFunc(l, func(k v1.KeyToPath) bool { return k.User != nil })
	}
	facts := func(l []v1.DownwardAPIVolumeFile) bool {
		return slices.ContainsFunc(l, func(f v1.DownwardAPIVolumeFile) bool { return f.User != nil })
	}
	switch {
	case v.Secret != nil:
		return v.Secret.DefaultUser != nil || items(v.Secret.Items)
	case v.ConfigMap != nil:
		return v.ConfigMap.DefaultUser != nil || items(v.ConfigMap.Items)
	case v.DownwardAPI != nil:
		return v.DownwardAPI.DefaultUser != nil || facts(v.DownwardAPI.Items)
	case v.Projected != nil:
		return v.Projected.DefaultUser != nil || slices.ContainsFunc(v.Projected.Sources, func(s v1.VolumeProjection) bool {
			return s.Secret != nil && items(s.Secret.Items) || s.ConfigMap != nil && items(s.ConfigMap.Items) || s.DownwardAPI != nil && facts(s.DownwardAPI.Items) ||
				s.ServiceAccountToken != nil && s.ServiceAccountToken.User != nil || s.ClusterTrustBundle != nil && s.ClusterTrustBundle.User != nil ||
				s.PodCertificate != nil && s.PodCertificate.User != nil
		})
	}
	return false
}

// Told are the fields and annotations of the pod that it runs without. What they ask
// for is not done by this node yet, and a pod is better with less of it than not there.
func Told(pod *v1.Pod) []string {
	var out []string
	is := func(set bool, format string, args ...any) {
		if set {
			out = append(out, fmt.Sprintf(format, args...))
		}
	}
	for _, c := range pods.Containers(pod) {
		is(c.Lifecycle != nil && c.Lifecycle.StopSignal != nil, "stopSignal of container %s, unless containerd is 2.3 or newer", c.Name)
	}
	for _, a := range []string{"kubernetes.io/ingress-bandwidth", "kubernetes.io/egress-bandwidth"} {
		_, set := pod.Annotations[a]
		is(set && pod.Spec.HostNetwork, "annotation %s, since it is on its host's network", a)
	}
	return out
}
