package pods

import (
	"maps"
	"slices"

	v1 "k8s.io/api/core/v1"
)

// resizable are the resources that can change while a container runs.
var resizable = []v1.ResourceName{v1.ResourceCPU, v1.ResourceMemory}

// SameResources says whether two containers ask for the same of what can
// change while they run.
func SameResources(a, b v1.ResourceRequirements) bool {
	return !slices.ContainsFunc(resizable, func(n v1.ResourceName) bool { return differ(n, a, b) })
}

func differ(n v1.ResourceName, a, b v1.ResourceRequirements) bool {
	return !a.Requests[n].Equal(b.Requests[n]) || !a.Limits[n].Equal(b.Limits[n])
}

// Resources are what a container of the pod is to be held to: its own, and the
// limits of the pod as a whole where it has none.
func Resources(pod *v1.Pod, c *v1.Container) v1.ResourceRequirements {
	r := c.Resources
	if pod.Spec.Resources == nil {
		return r
	}
	r.Limits = maps.Clone(r.Limits)
	for _, n := range resizable {
		own, all := r.Limits[n], pod.Spec.Resources.Limits[n]
		if !own.IsZero() || all.IsZero() {
			continue
		}
		if r.Limits == nil {
			r.Limits = v1.ResourceList{}
		}
		r.Limits[n] = all
	}
	return r
}

// Resized is a container of the spec that is to be held to Want, beside its
// running instance, which is not.
type Resized struct {
	Spec    *v1.Container
	Want    v1.ResourceRequirements
	Running *Container
}

// Restart says whether the container wants such a change by a restart.
func (r Resized) Restart() bool {
	return slices.ContainsFunc(r.Spec.ResizePolicy, func(p v1.ContainerResizePolicy) bool {
		return p.RestartPolicy == v1.RestartContainer && differ(p.ResourceName, r.Want, r.Running.Resources)
	})
}

// grows says whether the container is to get more of anything.
func (r Resized) grows() bool {
	was, will := r.Running.Resources, r.Want
	return slices.ContainsFunc(resizable, func(n v1.ResourceName) bool {
		limit, request := was.Limits[n], will.Requests[n]
		return request.Cmp(was.Requests[n]) > 0 || !limit.IsZero() && limit.Cmp(will.Limits[n]) < 0
	})
}

// Resizing returns the containers that run with other resources than the
// pod's spec gives them.
func (o Observed) Resizing(pod *v1.Pod) []Resized {
	var out []Resized
	for _, list := range [][]v1.Container{pod.Spec.InitContainers, pod.Spec.Containers} {
		for i := range list {
			want, c := Resources(pod, &list[i]), o.Newest(list[i].Name)
			if c != nil && c.State == Running && !SameResources(c.Resources, want) {
				out = append(out, Resized{&list[i], want, c})
			}
		}
	}
	return out
}

// AsRuns returns the pod with the resources that it and its containers are held
// to, in place of those that it was granted.
func (o Observed) AsRuns(pod *v1.Pod) *v1.Pod {
	late := o.Resizing(pod)
	if len(late) == 0 && o.SameForAll(pod) {
		return pod
	}
	pod = pod.DeepCopy()
	pod.Spec.Resources = o.Resources
	for _, r := range late {
		for _, list := range [][]v1.Container{pod.Spec.InitContainers, pod.Spec.Containers} {
			for i := range list {
				if list[i].Name == r.Spec.Name {
					list[i].Resources = r.Running.Resources
				}
			}
		}
	}
	return pod
}

// SameForAll says whether the pod as a whole is held to what it was granted.
func (o Observed) SameForAll(pod *v1.Pod) bool {
	var a, b v1.ResourceRequirements
	if o.Resources != nil {
		a = *o.Resources
	}
	if pod.Spec.Resources != nil {
		b = *pod.Spec.Resources
	}
	return SameResources(a, b)
}

// resize brings the pod's cgroup and its running containers to the resources
// that the pod was granted. A change that was refused does not keep the others.
func (m *machine) resize() (Action, bool) {
	in := m.in
	due := func(name string) bool {
		until := in.Refusals[name].Until
		if in.Now.Before(until) {
			m.wait(until)
			return false
		}
		return true
	}
	// Files in memory count against the memory limits, so volumes shrink before those and grow after them.
	volumes := in.ResizingVolumes(in.Pod)
	for _, v := range volumes {
		if v.Want < v.Have && due(VolumeKey(v.Name)) {
			return Action{Kind: ResizeVolume, Volume: v.Name}, true
		}
	}
	// The limits are wide enough for what runs and for what was granted: to set
	// them first makes them grow before the containers and shrink after them.
	if in.LimitsChanged && due("") {
		return Action{Kind: LimitPod}, true
	}
	var next *Resized
	for _, r := range in.Resizing(in.Pod) {
		if !r.Restart() && due(r.Spec.Name) && (next == nil || next.grows() && !r.grows()) {
			next = &r // what one gives back is there for the others
		}
	}
	if next != nil {
		return Action{Kind: Resize, Container: next.Spec.Name}, true
	}
	for _, v := range volumes {
		if v.Want > v.Have && due(VolumeKey(v.Name)) {
			return Action{Kind: ResizeVolume, Volume: v.Name}, true
		}
	}
	return Action{}, false
}
