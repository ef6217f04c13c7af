package pods

import (
	"slices"

	v1 "k8s.io/api/core/v1"
)

// Static reports whether a pod is a static pod.
func Static(pod *v1.Pod) bool { return pod.Annotations[SourceAnnotation] == "file" }

// SourceAnnotation is kubelet's annotation for the source of a pod. The agent removes it from pods of the API, because
// any user can set it there.
const SourceAnnotation = "kubernetes.io/config.source"

// Containers returns a pod's init, regular and ephemeral containers.
func Containers(pod *v1.Pod) []v1.Container {
	out := slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers)
	for _, c := range pod.Spec.EphemeralContainers {
		out = append(out, v1.Container(c.EphemeralContainerCommon))
	}
	return out
}
