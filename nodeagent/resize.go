package nodeagent

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	v1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/tripod-cluster/tripod/nodeagent/cgroups"
	"github.com/tripod-cluster/tripod/nodeagent/cri"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
	"github.com/tripod-cluster/tripod/nodeagent/status"
)

// granted is the pod with the resources that it was granted, and what there is
// to tell of the rest. Until every pod of the node is known nothing is decided:
// the pod is then the one that was last told of.
func (ad *admitter) granted(pod *v1.Pod) (*v1.Pod, status.Resize) {
	p, r, decided := ad.allocations.of(pod)
	if !decided {
		ad.resizes()
		p, r, decided = ad.allocations.of(pod)
	}
	if !decided {
		p.Generation = pod.Status.ObservedGeneration
	}
	return p, r
}

// resizes decides about every pod that asks for other resources than it was
// granted. Pods that do not ask for more come first, then those that matter
// more, then those that have waited longer.
func (ad *admitter) resizes() {
	if !ad.initialPodListReceived() {
		return
	}
	ad.mu.Lock()
	defer ad.mu.Unlock()
	type change struct{ pod, granted *v1.Pod }
	var asked []change
	for _, p := range ad.workers.Active() {
		if g, _, _ := ad.allocations.of(p); g != p && p.DeletionTimestamp == nil {
			asked = append(asked, change{p, g})
		}
	}
	if len(asked) == 0 {
		return
	}
	now := time.Now()
	slices.SortFunc(asked, func(x, y change) int {
		return cmp.Or(cmp.Compare(grows(x.pod, x.granted), grows(y.pod, y.granted)), before(x.pod, y.pod, now))
	})
	have := ad.nodeForAdmission().Status.Allocatable
	for _, c := range asked {
		r := resize(c.pod, c.granted, ad.workers.allocatedPodsExcept(c.pod.UID), have)
		if err := ad.parts.Resizable(c.pod, c.granted); err != nil {
			r = &refusal{v1.PodReasonInfeasible, err.Error()}
		}
		switch {
		case r == nil:
			ad.allocations.grant(c.pod)
			ad.events.resize(c.pod, v1.EventTypeNormal, "ResizeStarted", "started", "")
			ad.workers.onResizeAccepted(c.pod.UID)
		case ad.allocations.refuse(c.pod, *r):
			ad.events.resize(c.pod, v1.EventTypeWarning, "Resize"+r.reason, r.reason, r.message)
			ad.workers.wake(c.pod.UID)
		}
	}
}

// grows is 1 if pod asks for more of anything than it was granted, else 0.
func grows(pod, granted *v1.Pod) int {
	had := requests(granted)
	for name, q := range requests(pod) {
		if q.Cmp(had[name]) > 0 {
			return 1
		}
	}
	return 0
}

// before orders pods by who is given room first. One that is not told to wait
// waits since now.
func before(a, b *v1.Pod, now time.Time) int {
	priority := func(p *v1.Pod) int32 {
		if p.Spec.Priority == nil {
			return 0
		}
		return *p.Spec.Priority
	}
	burstable := func(p *v1.Pod) int {
		if cri.QOS(p) == v1.PodQOSGuaranteed {
			return 0
		}
		return 1
	}
	since := func(p *v1.Pod) time.Time {
		for _, c := range p.Status.Conditions {
			if c.Type == v1.PodResizePending {
				return c.LastTransitionTime.Time
			}
		}
		return now
	}
	return cmp.Or(cmp.Compare(priority(b), priority(a)), cmp.Compare(burstable(a), burstable(b)), since(a).Compare(since(b)), cmp.Compare(a.UID, b.UID))
}

// resize tells of a pod's resize, in kubelet's form.
func (e *eventRecorder) resize(pod *v1.Pod, kind, reason, what, why string) {
	type container struct {
		Name      string                  `json:"name"`
		Resources v1.ResourceRequirements `json:"resources"`
	}
	list := func(cs []v1.Container) (out []container) {
		for _, c := range cs {
			out = append(out, container{c.Name, c.Resources})
		}
		return out
	}
	b, err := json.Marshal(struct {
		InitContainers []container `json:"initContainers,omitempty"`
		Containers     []container `json:"containers,omitempty"`
		Generation     int64       `json:"generation,omitempty"`
		Error          string      `json:"error,omitempty"`
	}{list(pod.Spec.InitContainers), list(pod.Spec.Containers), pod.Generation, why})
	if err != nil { // a quantity that cannot be written; none that the API lets in
		b = []byte(why)
	}
	e.pod(pod, kind, reason, "Pod resize "+what+": "+string(b))
}

// limitCalculator computes the cgroup limits of pods and containers.
type limitCalculator struct {
	host             cri.Host
	hasExclusiveCPUs func(*v1.Pod) bool
}

// limitsOf are the limits that a pod's cgroup shall have: wide enough for what
// the pod was granted, and for what its containers are held to until they get it.
func (lc *limitCalculator) limitsOf(pod *v1.Pod, seen pods.Observed) cgroups.Limits {
	l := lc.host.PodLimits(pod)
	if len(seen.Resizing(pod)) > 0 {
		l = l.Widest(lc.host.PodLimits(seen.AsRuns(pod)))
	}
	if lc.hasExclusiveCPUs(pod) {
		l.CPUQuota = 0 // or it would throttle the container that has none
	}
	return l
}

// limited says whether the pod's cgroup, with these limits, is as it shall be.
func (lc *limitCalculator) limited(pod *v1.Pod, seen pods.Observed, l cgroups.Limits) bool {
	return l == lc.limitsOf(pod, seen) && (seen.SameForAll(pod) || len(seen.Resizing(pod)) > 0)
}

// limitPod sets the limits of the pod's cgroup, and notes when the pod as a
// whole has what it was granted.
func (w *worker) limitPod(in pods.Input) {
	if l := w.deps.limits.limitsOf(in.Pod, in.Observed); l != w.limits {
		err := w.roomInPod(in.Pod, l.MemoryBytes)
		if err == nil {
			err = w.deps.cgroups.Ensure(w.ref.UID, cri.QOS(in.Pod), l)
		}
		if err != nil {
			w.refused(in, pods.LimitPod, "", err)
			return
		}
		w.limits = l
	}
	if p := in.Pod.Spec.Resources; p != nil && len(in.Resizing(in.Pod)) == 0 {
		w.deps.allocations.hold(w.ref.UID, "", *p)
	}
	w.accepted(pods.LimitPod, "")
}

// roomInPod says whether the pod uses less memory than its new limit.
func (w *worker) roomInPod(pod *v1.Pod, limit int64) error {
	if limit == 0 || w.limits.MemoryBytes != 0 && limit >= w.limits.MemoryBytes {
		return nil
	}
	used, err := w.deps.cgroups.WorkingSet(w.ref.UID, cri.QOS(pod))
	if err == nil && used >= limit {
		err = fmt.Errorf("cannot set the pod's memory limit (%d) below current usage (%d)", limit, used)
	}
	return err
}

// resize gives a running container the resources that it was granted.
func (w *worker) resize(ctx context.Context, in pods.Input, name string) {
	c, spec := in.Newest(name), containerOf(in.Pod, name)
	want := pods.Resources(in.Pod, spec)
	pin := w.deps.parts.Pinning(in.Pod, name)
	err := w.room(ctx, c, want, pods.EnforcedLimits(in.Pod, spec))
	if err == nil {
		err = w.deps.runtime.UpdateContainerResources(ctx, c.ID, &runtimeapi.ContainerResources{Linux: w.deps.limits.containerResourcesWithPinning(in.Pod, spec, pin)})
	}
	if err != nil {
		if ctx.Err() == nil {
			w.refused(in, pods.Resize, name, fmt.Errorf("container %s: %w", name, err))
		}
		return
	}
	w.log.Info("container resized", "container", name, "id", c.ID)
	w.pins.appliedByContainer.Store(name, appliedPinning{c.ID, pin})
	w.deps.allocations.hold(w.ref.UID, c.ID, want)
	w.accepted(pods.Resize, name)
}

// resizeVolume gives a memory-backed volume the size that it was granted.
func (w *worker) resizeVolume(in pods.Input, name string) {
	volumes := in.Pod.Spec.Volumes
	volume := &volumes[slices.IndexFunc(volumes, func(v v1.Volume) bool { return v.Name == name })]
	if err := w.deps.volumes.ResizeMemoryVolume(in.Pod, volume); err != nil {
		w.refused(in, pods.ResizeVolume, pods.VolumeKey(name), fmt.Errorf("volume %s: %w", name, err))
		return
	}
	w.log.Info("volume resized", "volume", name)
	w.deps.allocations.holdVolume(w.ref.UID, name, pods.MemoryVolumeSize(volume))
	w.accepted(pods.ResizeVolume, pods.VolumeKey(name))
}

// room says whether a container uses less memory than its new limit. The
// kernel would take the rest by killing it. enforced are the limits of want with the container's claims.
func (w *worker) room(ctx context.Context, c *pods.Container, want v1.ResourceRequirements, enforced v1.ResourceList) error {
	was, limit := c.Resources.Limits[v1.ResourceMemory], want.Limits[v1.ResourceMemory]
	if limit.IsZero() || !was.IsZero() && limit.Cmp(was) >= 0 {
		return nil
	}
	limit = enforced[v1.ResourceMemory]
	st, err := w.deps.runtime.ContainerStats(ctx, c.ID)
	if err != nil {
		return fmt.Errorf("memory usage: %w", err)
	}
	if used := st.GetMemory().GetWorkingSetBytes().GetValue(); used >= uint64(limit.Value()) {
		return fmt.Errorf("cannot set its memory limit (%d) below current usage (%d)", limit.Value(), used)
	}
	return nil
}

// refused notes that resources could not be changed, of a container or (name
// "") of the pod's cgroup.
func (w *worker) refused(in pods.Input, k pods.Kind, name string, err error) {
	w.log.Warn("cannot resize the pod; retrying", "err", err)
	d := w.backoff(k, 20*time.Second)
	news := false
	w.lock(func() {
		news = w.known.Refusals[name].Message == ""
		w.known.Refusals[name] = pods.Hold{Message: err.Error(), Until: time.Now().Add(d)}
	})
	if news {
		w.deps.events.resize(in.Pod, v1.EventTypeWarning, "ResizeError", "error", err.Error())
	}
}

func (w *worker) accepted(k pods.Kind, name string) {
	w.succeeded(k)
	w.lock(func() { delete(w.known.Refusals, name) })
}

// regranted makes what was refused before be tried at once.
func (w *worker) regranted() {
	w.lock(func() {
		clear(w.known.Refusals)
		delete(w.failures, pods.LimitPod)
		delete(w.failures, pods.Resize)
		delete(w.failures, pods.ResizeVolume)
		w.refreshed = time.Time{} // the downward API shows them
	})
	w.poke()
}

// resizing adds to what there is to tell of a resize how it gets on.
func resizing(in pods.Input, r status.Resize) status.Resize {
	var errs []string
	late := func(name string) {
		r.Running = true
		if h, ok := in.Refusals[name]; ok {
			errs = append(errs, h.Message)
		}
	}
	if in.LimitsChanged {
		late("")
	}
	if in.Pod != nil {
		for _, c := range in.Resizing(in.Pod) {
			late(c.Spec.Name)
		}
		for _, v := range in.ResizingVolumes(in.Pod) {
			late(pods.VolumeKey(v.Name))
		}
	}
	r.Error = strings.Join(errs, "; ")
	return r
}
