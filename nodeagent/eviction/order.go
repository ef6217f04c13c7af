package eviction

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	v1 "k8s.io/api/core/v1"
	corehelper "k8s.io/component-helpers/scheduling/corev1"

	"github.com/tripod-cluster/tripod/internal/kube/resourcesum"
	"github.com/tripod-cluster/tripod/nodeagent/cri"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

// Critical reports whether a pod is static or has a system-critical priority. Such a pod is never evicted, because it
// would not be rescheduled elsewhere.
func Critical(pod *v1.Pod) bool {
	return pods.Static(pod) || corehelper.PodPriority(pod) >= criticalPriority
}

// Use is a pod's usage of the resource that is under pressure.
type Use struct {
	Pod    *v1.Pod
	Amount int64
}

// Requested returns a pod's total request for a resource.
func Requested(pod *v1.Pod, name v1.ResourceName) int64 {
	q := resourcesum.Requests(pod, pods.SumOptions())[name]
	return q.Value()
}

// SelectVictim returns the pod to evict when a resource has fallen below threshold, and false if there is none. It
// ranks pods as kubelet does: usage above the request first, then lowest priority, then furthest above the request. It
// skips pods that use less than 1% of the threshold, because evicting them would not help (docs/decisions/0023).
func SelectVictim(uses []Use, name v1.ResourceName, threshold int64) (Use, bool) {
	uses = slices.DeleteFunc(slices.Clone(uses), func(u Use) bool { return Critical(u.Pod) || u.Amount == 0 || u.Amount < threshold/100 })
	if len(uses) == 0 {
		return Use{}, false
	}
	above := func(u Use) int64 { return u.Amount - Requested(u.Pod, name) }
	within := func(u Use) int {
		if above(u) > 0 {
			return 0
		}
		return 1
	}
	return slices.MinFunc(uses, func(a, b Use) int {
		return cmp.Or(cmp.Compare(within(a), within(b)), cmp.Compare(corehelper.PodPriority(a.Pod), corehelper.PodPriority(b.Pod)),
			cmp.Compare(above(b), above(a)), cmp.Compare(a.Pod.UID, b.Pod.UID))
	}), true
}

// RejectReason returns why a new pod is rejected under the given pressure conditions, or "" if it is admitted.
func RejectReason(pod *v1.Pod, pressures []v1.NodeConditionType) string {
	if len(pressures) == 0 || Critical(pod) {
		return ""
	}
	if len(pressures) == 1 && pressures[0] == v1.NodeMemoryPressure {
		tolerated := slices.ContainsFunc(pod.Spec.Tolerations, func(t v1.Toleration) bool {
			return (t.Key == "" || t.Key == v1.TaintNodeMemoryPressure) && (t.Effect == "" || t.Effect == v1.TaintEffectNoSchedule) && t.Value == ""
		})
		if tolerated || cri.QOS(pod) != v1.PodQOSBestEffort { // The memory of other QoS classes is accounted for by their requests.
			return ""
		}
	}
	return fmt.Sprintf("The node had condition: %v. ", pressures)
}

// PreemptionVictims returns the running pods to evict so that a critical pod fits. It prefers the least important pods
// and evicts none unnecessarily. fits reports whether the pod can run beside the given pods. The result is nil if no
// eviction would make it fit.
func PreemptionVictims(pod *v1.Pod, running []*v1.Pod, fits func(others []*v1.Pod) bool) []*v1.Pod {
	var kept, candidates []*v1.Pod
	for _, p := range running {
		if Critical(p) {
			kept = append(kept, p)
		} else {
			candidates = append(candidates, p)
		}
	}
	if !Critical(pod) || !fits(kept) {
		return nil
	}
	classes := []v1.PodQOSClass{v1.PodQOSGuaranteed, v1.PodQOSBurstable, v1.PodQOSBestEffort}
	slices.SortFunc(candidates, func(a, b *v1.Pod) int {
		return cmp.Or(cmp.Compare(corehelper.PodPriority(b), corehelper.PodPriority(a)),
			cmp.Compare(slices.Index(classes, cri.QOS(a)), slices.Index(classes, cri.QOS(b))), strings.Compare(string(a.UID), string(b.UID)))
	})
	var out []*v1.Pod
	for _, p := range candidates {
		if with := append(kept, p); fits(with) {
			kept = with
		} else {
			out = append(out, p)
		}
	}
	return out
}
