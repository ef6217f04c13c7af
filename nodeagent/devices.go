package nodeagent

import (
	"math"
	"slices"
	"time"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/types"
)

// PodChanged is how a part wakes a pod's worker: the pod's status is made anew, its containers are pinned anew, and what it
// waited for of a part is tried at once. It does not block.
func (a *Agent) PodChanged(uid types.UID) {
	a.mu.Lock()
	w := a.workers[uid]
	a.mu.Unlock()
	if w == nil {
		return
	}
	w.lock(func() {
		w.known.PrepareAfter = time.Time{}
		for name, h := range w.known.Holds {
			if h.Reason == reasonNoConfig {
				h.Until = time.Time{}
				w.known.Holds[name] = h
			}
		}
	})
	w.poke()
}

// OfferChanged says that parts offer other resources than the Node may say.
func (a *Agent) OfferChanged() { a.node.Kick() }

// ActivePods are the pods that hold resources of the node. They must not be changed.
func (a *Agent) ActivePods() []*v1.Pod { return a.running("") }

// Warn tells something about a pod in an event. It is for parts, while they are asked.
func (a *Agent) Warn(pod *v1.Pod, reason, message string) {
	a.event(pod, v1.EventTypeWarning, reason, message)
}

// leaveToParts takes the resources that parts supply out of admission, which is for good: while a plugin restarts the Node
// has none of its devices, and a pod that was bound a moment before is to wait for it.
func (a *Agent) leaveToParts(allocatable v1.ResourceList) {
	for name := range allocatable {
		if a.parts.Supplies(name) {
			allocatable[name] = *resource.NewQuantity(math.MaxInt64, resource.DecimalSI)
		}
	}
}

// health puts into a pod's status how its containers' devices are. Of a container that has ended and given them back the
// last word stays: it may be why.
func (a *Agent) health(pod *v1.Pod, st *v1.PodStatus) {
	tell := func(now, told []v1.ContainerStatus) {
		for i := range now {
			s := &now[i]
			s.AllocatedResourcesStatus = a.parts.Health(pod, s.Name)
			was := slices.IndexFunc(told, func(t v1.ContainerStatus) bool { return t.Name == s.Name })
			if len(s.AllocatedResourcesStatus) == 0 && s.State.Terminated != nil && was >= 0 {
				s.AllocatedResourcesStatus = told[was].AllocatedResourcesStatus
			}
		}
	}
	tell(st.InitContainerStatuses, pod.Status.InitContainerStatuses)
	tell(st.ContainerStatuses, pod.Status.ContainerStatuses)
}
