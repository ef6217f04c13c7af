//go:build system

package differential

import (
	"regexp"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/sets"
)

// explanations are the differences that stand. docs/reference/conformance.md gives their reasons. The two sides' states
// differ from there on, so the history ends.
var explanations = []struct {
	name    string
	matches func(*difference) bool
}{
	{"a DaemonSet updates nodes in another order", choseOtherNodes},
	{"a StatefulSet replaces an outdated pod that cannot start", replacedStuckPod},
	{"a DaemonSet's rollout passes a failed node", passedFailedNode},
	{"a DaemonSet replaces adopted pods of another template", replacedAdoptedPod},
	{"a StatefulSet keeps ready pods within minReadySeconds", keptReadyPods},
	{"a StatefulSet changes the owners of its PVCs earlier", changedClaimOwnersEarlier},
	{"a disruption budget counts pods without a controller", countedBarePods},
}

func explain(d *difference) string {
	for _, e := range explanations {
		if e.matches(d) {
			return e.name
		}
	}
	return ""
}

// onlyIn reports whether the sides differ only in lines that contain all the given parts.
func (d *difference) onlyIn(parts ...string) bool {
	return len(d.violations) == 0 && !slices.ContainsFunc(slices.Concat(d.lines[:]...), func(line string) bool {
		return slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(line, part) })
	})
}

// rollingDaemonSet returns the strategy of the history's DaemonSet, or nil if it has none that rolls.
func (d *difference) rollingDaemonSet() *appsv1.RollingUpdateDaemonSet {
	for _, set := range objectsOf[*appsv1.DaemonSet](d.views[ours]) {
		return set.Spec.UpdateStrategy.RollingUpdate
	}
	return nil
}

// awaitingUpdate counts the outdated pods that have not been deleted.
func (v view) awaitingUpdate() int {
	return len(slices.DeleteFunc(objectsOf[*corev1.Pod](v), func(pod *corev1.Pod) bool { return !isActive(pod) || !v.isOutdated(pod) }))
}

var nodeAlias = regexp.MustCompile(`node-[a-z]\b`)

// choseOtherNodes matches if both sides have left equally many pods for later, and differ only in which node has which
// pod. The views already hide a choice between equal nodes.
func choseOtherNodes(d *difference) bool {
	var pods twin[[]string]
	for i, v := range d.views {
		for _, it := range v.items {
			if pod, ok := it.object.(*corev1.Pod); ok && v.isOutdated(pod) {
				pods[i] = append(pods[i], "outdated")
			} else if ok || strings.HasPrefix(it.title, "Node ") {
				pods[i] = append(pods[i], nodeAlias.ReplaceAllString(it.body, ""))
			}
		}
		slices.Sort(pods[i])
	}
	left := d.views[ours].awaitingUpdate()
	return d.rollingDaemonSet() != nil && left > 0 && left == d.views[upstream].awaitingUpdate() && slices.Equal(pods[ours], pods[upstream]) &&
		slices.ContainsFunc(d.lines[ours], func(line string) bool { return strings.HasPrefix(line, "Pod ") || strings.HasPrefix(line, "Node ") })
}

// passedFailedNode matches if Tripod is ahead in a rollout without surge, by at most the number of failed nodes with pods.
func passedFailedNode(d *difference) bool {
	v, failed := d.views[ours], sets.New[string]()
	for _, pod := range objectsOf[*corev1.Pod](v) {
		if node := v.node(nodeOf(pod)); node != nil && hasFailed(node) {
			failed.Insert(node.Name)
		}
	}
	strategy, ahead := d.rollingDaemonSet(), d.views[upstream].awaitingUpdate()-v.awaitingUpdate()
	return strategy != nil && strategy.MaxSurge.String() == "0" && ahead > 0 && ahead <= failed.Len()
}

// replacedAdoptedPod matches if upstream takes an outdated pod for current, because the number of its template's generation
// is that of the new DaemonSet that has adopted it.
func replacedAdoptedPod(d *difference) bool {
	v := d.views[upstream]
	for _, set := range objectsOf[*appsv1.DaemonSet](v) {
		return slices.ContainsFunc(objectsOf[*corev1.Pod](v), func(pod *corev1.Pod) bool {
			return v.isOutdated(pod) && pod.Labels["pod-template-generation"] == set.Annotations[appsv1.DeprecatedTemplateGeneration]
		})
	}
	return false
}

// keptOnlyBy returns the pods that one side has kept and the other has deleted. It returns none unless all of them are
// outdated pods that a rolling update of a StatefulSet with the given policy covers.
func (d *difference) keptOnlyBy(side int, policy appsv1.PodManagementPolicyType) (kept []*corev1.Pod) {
	v, other := d.views[side], d.views[1-side]
	for _, set := range objectsOf[*appsv1.StatefulSet](v) {
		for _, pod := range objectsOf[*corev1.Pod](v) {
			if !metav1.IsControlledBy(pod, set) || !isActive(pod) || slices.ContainsFunc(objectsOf[*corev1.Pod](other), func(p *corev1.Pod) bool {
				return p.Name == pod.Name && isActive(p) && p.Labels[versionLabel] == pod.Labels[versionLabel]
			}) {
				continue
			}
			rolling := set.Spec.UpdateStrategy.RollingUpdate
			if set.Spec.PodManagementPolicy != policy || rolling == nil || position(set, pod) < *rolling.Partition || !v.isOutdated(pod) {
				return nil
			}
			kept = append(kept, pod)
		}
	}
	return kept
}

// replacedStuckPod matches if upstream waits for one outdated pod that is pending or crashing, and Tripod has deleted it.
func replacedStuckPod(d *difference) bool {
	kept := d.keptOnlyBy(upstream, appsv1.OrderedReadyPodManagement)
	return len(kept) == 1 && !slices.ContainsFunc(kept[0].Status.ContainerStatuses, func(c corev1.ContainerStatus) bool { return c.State.Running != nil })
}

// keptReadyPods matches if upstream has deleted outdated pods that were ready but not yet available, and Tripod has not.
func keptReadyPods(d *difference) bool {
	kept := d.keptOnlyBy(ours, appsv1.ParallelPodManagement)
	return len(kept) > 0 && objectsOf[*appsv1.StatefulSet](d.views[ours])[0].Spec.MinReadySeconds > 0 &&
		!slices.ContainsFunc(kept, func(pod *corev1.Pod) bool { return !isReady(pod) || isLongReady(pod) })
}

// changedClaimOwnersEarlier matches if upstream has not reached a PVC, because it waits for a pod or the PVC has none.
func changedClaimOwnersEarlier(d *difference) bool {
	v := d.views[upstream]
	if len(objectsOf[*appsv1.StatefulSet](v)) == 0 || !d.onlyIn("PersistentVolumeClaim ", "metadata.ownerReferences") {
		return false
	}
	available := slices.DeleteFunc(objectsOf[*corev1.Pod](v), func(pod *corev1.Pod) bool {
		return ownerKind(pod) != "StatefulSet" || !isActive(pod) || !isLongReady(pod)
	})
	return len(available) < len(objectsOf[*corev1.PersistentVolumeClaim](v))
}

func countedBarePods(d *difference) bool {
	return d.onlyIn("PodDisruptionBudget ", "status.") &&
		slices.ContainsFunc(objectsOf[*corev1.Pod](d.views[ours]), func(pod *corev1.Pod) bool { return ownerKind(pod) == "" }) &&
		objectsOf[*policyv1.PodDisruptionBudget](d.views[ours])[0].Status.ExpectedPods >
			objectsOf[*policyv1.PodDisruptionBudget](d.views[upstream])[0].Status.ExpectedPods
}
