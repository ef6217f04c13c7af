package nodeagent

import (
	"slices"
	"time"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/tripod-cluster/tripod/nodeagent/status"
)

const (
	// progressDelay is how long a status that nothing depends on waits to be replaced by the next one.
	progressDelay = time.Second
	// laterProgressDelay applies instead once the API shows that the node is starting the pod. On a busy node, more than a
	// second passes between the sandbox and the first container.
	laterProgressDelay = 5 * time.Second
	// firstProbeDelay lets the start of a container share a write with the result of its first readiness probe.
	firstProbeDelay = 25 * time.Millisecond
)

// statusDelay returns how long a pod's new status may wait for a newer one. Status writes are the largest part of what
// a pod costs the control plane. Only the ordinary progress of a first start or a deletion waits. pod has the status
// that is in the API.
func statusDelay(pod *v1.Pod, st *v1.PodStatus, needsIPEarly func(*v1.Pod) bool) time.Duration {
	if pod.DeletionTimestamp != nil {
		if status.Equal(withoutGenerations(pod.Status), withoutGenerations(*st)) {
			return progressDelay // The deletion has raised the pod's generation.
		}
		return 0
	}
	containersReady := slices.ContainsFunc(st.Conditions, func(c v1.PodCondition) bool {
		return c.Type == v1.ContainersReady && c.Status == v1.ConditionTrue
	})
	switch {
	case pod.Status.Phase != v1.PodPending, st.Phase != v1.PodPending && st.Phase != v1.PodRunning, st.Reason != "", containersReady:
		return 0
	case pod.Spec.ActiveDeadlineSeconds != nil && pod.Status.StartTime == nil: // The deadline counts from this write.
		return 0
	case !slices.Equal(pod.Status.PodIPs, st.PodIPs) && (len(pod.Status.PodIPs) > 0 || needsIPEarly(pod)):
		return 0
	}
	delay := progressDelay
	if pod.Status.StartTime != nil {
		delay = laterProgressDelay
	}
	for _, c := range slices.Concat(st.InitContainerStatuses, st.ContainerStatuses, st.EphemeralContainerStatuses) {
		switch waiting := c.State.Waiting; {
		case c.LastTerminationState.Terminated != nil, c.State.Terminated != nil && c.State.Terminated.ExitCode != 0:
			return 0
		case waiting == nil:
			delay = firstProbeDelay
		case waiting.Reason != status.ReasonContainerCreating && waiting.Reason != status.ReasonPodInitializing:
			return 0
		}
	}
	return delay
}

func withoutGenerations(st v1.PodStatus) v1.PodStatus {
	st.ObservedGeneration, st.Conditions = 0, slices.Clone(st.Conditions)
	for i := range st.Conditions {
		st.Conditions[i].ObservedGeneration = 0
	}
	return st
}

// needsIPEarly reports whether a pod may depend on the cluster knowing its IP before its containers start.
func (c *Config) needsIPEarly(pod *v1.Pod) bool {
	// A pod with a subdomain may look up its own name, and the controller of a readiness gate usually registers the IP.
	if pod.Spec.Subdomain != "" || len(pod.Spec.ReadinessGates) > 0 || c.PoliciesPossible == nil || c.PoliciesPossible() || !c.Services.Informer().HasSynced() {
		return true
	}
	services, _ := c.Services.Lister().Services(pod.Namespace).List(labels.Everything()) // Listing from the cache cannot fail.
	return slices.ContainsFunc(services, func(s *v1.Service) bool {
		return s.Spec.PublishNotReadyAddresses && labels.ValidatedSetSelector(s.Spec.Selector).Matches(labels.Set(pod.Labels))
	})
}
