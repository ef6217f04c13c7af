package nodeagent

import (
	"context"
	"maps"
	"slices"
	"strings"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/nodeagent/cdi"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

// withoutClaimed is the pod without its requests for extended resources that the scheduler
// has met by a ResourceClaim: those are none of the Node's allocatable.
func withoutClaimed(pod *v1.Pod) *v1.Pod {
	claim := pod.Status.ExtendedResourceClaimStatus
	if claim == nil {
		return pod
	}
	without := func(containers []v1.Container) []v1.Container {
		containers = slices.Clone(containers)
		for i := range containers {
			c := &containers[i]
			c.Resources.Requests = maps.Clone(c.Resources.Requests)
			for _, m := range claim.RequestMappings {
				if m.ContainerName == c.Name {
					delete(c.Resources.Requests, v1.ResourceName(m.ResourceName))
				}
			}
		}
		return containers
	}
	p := *pod
	p.Spec.InitContainers, p.Spec.Containers = without(pod.Spec.InitContainers), without(pod.Spec.Containers)
	return &p
}

// phaseToTell keeps back the outcome of a pod with resource claims until they are taken
// back: once the cluster knows it, it gives their devices to other pods.
func phaseToTell(in pods.Input, phase v1.PodPhase) v1.PodPhase {
	claims := len(in.Pod.Spec.ResourceClaims) > 0 || in.Pod.Status.ExtendedResourceClaimStatus != nil
	if claims && !in.Cleaned && (phase == v1.PodSucceeded || phase == v1.PodFailed) {
		return in.Pod.Status.Phase
	}
	return phase
}

// gets is what a container gets of all parts, in terms that this node's runtime knows.
func (w *worker) gets(ctx context.Context, pod *v1.Pod, c *v1.Container, lookup func(string) (string, bool)) (cdi.Gets, error) {
	gathered, err := w.a.parts.Container(ctx, pod, c, lookup)
	if err != nil {
		return cdi.Gets{}, err
	}
	gets, err := cdi.Apply(ctx, w.a.runtime, cdi.Dirs(), gathered)
	if len(gets.Without) > 0 {
		w.warn(pod, "NotEnforced", "Container "+c.Name+" has mounts of its devices without "+strings.Join(gets.Without, ", ")+": "+cdi.Remedy)
	}
	return gets, err
}
