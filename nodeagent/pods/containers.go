package pods

import (
	"slices"

	v1 "k8s.io/api/core/v1"
)

// Static says whether a pod is from a file on its node, and not from the API.
func Static(pod *v1.Pod) bool { return pod.Annotations[SourceAnnotation] == "file" }

// SourceAnnotation says where a pod is from, by kubelet's name. The agent takes it off those of the API, where anybody
// may write it.
const SourceAnnotation = "kubernetes.io/config.source"

// Containers are all containers of a pod, of every kind.
func Containers(pod *v1.Pod) []v1.Container {
	out := slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers)
	for _, c := range pod.Spec.EphemeralContainers {
		out = append(out, v1.Container(c.EphemeralContainerCommon))
	}
	return out
}
