package eviction

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	v1 "k8s.io/api/core/v1"
	resourcehelper "k8s.io/component-helpers/resource"
	corehelper "k8s.io/component-helpers/scheduling/corev1"

	"github.com/tripod-cluster/tripod/nodeagent/cri"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

// Critical says whether a pod is the system's own, and never evicted: nothing would put it elsewhere.
func Critical(pod *v1.Pod) bool { return pods.Static(pod) || corehelper.PodPriority(pod) >= critical }

// Use is how much a pod has of the resource that is short.
type Use struct {
	Pod    *v1.Pod
	Amount int64
}

// Asked is how much of a resource a pod requests.
func Asked(pod *v1.Pod, name v1.ResourceName) int64 {
	q := resourcehelper.PodRequests(pod, resourcehelper.PodResourcesOptions{})[name]
	return q.Value()
}

// First returns the pod that goes when less than threshold is left of a resource; false: none does. The order is
// kubelet's: those that have more than they request, of these the lowest priority, of these who is furthest above its request.
// One that has less than a hundredth of the threshold stays: its end would not help (docs/decisions/0023).
func First(uses []Use, name v1.ResourceName, threshold int64) (Use, bool) {
	uses = slices.DeleteFunc(slices.Clone(uses), func(u Use) bool { return Critical(u.Pod) || u.Amount == 0 || u.Amount < threshold/100 })
	if len(uses) == 0 {
		return Use{}, false
	}
	above := func(u Use) int64 { return u.Amount - Asked(u.Pod, name) }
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

// Unwelcome returns why a new pod is not taken while the node is under these pressures; "": it is.
func Unwelcome(pod *v1.Pod, pressures []v1.NodeConditionType) string {
	if len(pressures) == 0 || Critical(pod) {
		return ""
	}
	if len(pressures) == 1 && pressures[0] == v1.NodeMemoryPressure {
		tolerated := slices.ContainsFunc(pod.Spec.Tolerations, func(t v1.Toleration) bool {
			return (t.Key == "" || t.Key == v1.TaintNodeMemoryPressure) && (t.Effect == "" || t.Effect == v1.TaintEffectNoSchedule) && t.Value == ""
		})
		if tolerated || cri.QOS(pod) != v1.PodQOSBestEffort { // it has asked for its memory, and has got it
			return ""
		}
	}
	return fmt.Sprintf("The node had condition: %v. ", pressures)
}

// Yielding returns the pods that make room for a critical one, of those that run: the least important first, and none
// without need. fits says whether it can run beside some. It is nil where no choice would do.
func Yielding(pod *v1.Pod, running []*v1.Pod, fits func(others []*v1.Pod) bool) []*v1.Pod {
	var stay, may []*v1.Pod
	for _, p := range running {
		if Critical(p) {
			stay = append(stay, p)
		} else {
			may = append(may, p)
		}
	}
	if !Critical(pod) || !fits(stay) {
		return nil
	}
	classes := []v1.PodQOSClass{v1.PodQOSGuaranteed, v1.PodQOSBurstable, v1.PodQOSBestEffort}
	slices.SortFunc(may, func(a, b *v1.Pod) int {
		return cmp.Or(cmp.Compare(corehelper.PodPriority(b), corehelper.PodPriority(a)),
			cmp.Compare(slices.Index(classes, cri.QOS(a)), slices.Index(classes, cri.QOS(b))), strings.Compare(string(a.UID), string(b.UID)))
	})
	var out []*v1.Pod
	for _, p := range may {
		if with := append(stay, p); fits(with) {
			stay = with
		} else {
			out = append(out, p)
		}
	}
	return out
}
