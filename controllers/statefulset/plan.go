package statefulset

import (
	"cmp"
	"slices"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/apimachinery/pkg/util/sets"

	"github.com/tripod-cluster/tripod/controllers/runtime/podstate"
)

// state is what is seen of a StatefulSet.
type state struct {
	set *appsv1.StatefulSet
	// current and update name the revisions that is updated from and to. They
	// are equal when no update is on.
	current, update string
	replicas        []numbered                    // wanted, by number; pod is nil where there is none
	condemned       []numbered                    // the others, by number
	since           func(time.Time) time.Duration // how long ago a date was
	delayed         sets.Set[string]              // names of failed pods whose replacement is in backoff
}

type numbered struct {
	ordinal int
	pod     *corev1.Pod
}

// plan is what a StatefulSet needs.
type plan struct {
	create []creation
	delete []*corev1.Pod // to be made anew
	// condemn is to go for good.
	condemn []numbered
}

type creation struct {
	ordinal  int
	revision string
}

// maxMissing limits the missing replicas that one reconcile considers. Its memory thus depends on the pods that exist,
// and not on spec.replicas, which may be two billion.
const maxMissing = 500

func observe(set *appsv1.StatefulSet, current, update string, pods []*corev1.Pod, since func(time.Time) time.Duration) state {
	s := state{set: set, current: current, update: update, since: since}
	end, existing := first(set)+count(set), sets.New[int]()
	for _, p := range pods {
		n, ok := ordinalOf(set.Name, p.Name)
		if !ok || existing.Has(n) {
			continue
		}
		if n >= first(set) && n < end {
			s.replicas = append(s.replicas, numbered{n, p})
			existing.Insert(n)
		} else {
			s.condemned = append(s.condemned, numbered{n, p})
		}
	}
	for n := first(set); n < end && len(s.replicas) < len(existing)+maxMissing; n++ {
		if !existing.Has(n) {
			s.replicas = append(s.replicas, numbered{ordinal: n})
		}
	}
	byOrdinal := func(a, b numbered) int { return cmp.Compare(a.ordinal, b.ordinal) }
	slices.SortFunc(s.replicas, byOrdinal)
	slices.SortFunc(s.condemned, byOrdinal)
	return s
}

// omitted is the number of missing replicas beyond maxMissing, which s.replicas does not list.
func (s state) omitted() int { return count(s.set) - len(s.replicas) }

func revisionOf(p *corev1.Pod) string { return p.Labels[appsv1.StatefulSetRevisionLabel] }

func (s state) rolling() bool {
	return s.set.Spec.UpdateStrategy.Type == appsv1.RollingUpdateStatefulSetStrategyType
}

// partition is the lowest number that is updated.
func (s state) partition() int {
	ru := s.set.Spec.UpdateStrategy.RollingUpdate
	if ru == nil || ru.Partition == nil {
		return first(s.set)
	}
	return first(s.set) + int(*ru.Partition)
}

// maxUnavailable is resolved by the wanted size, rounded down as upstream does, and at least 1.
func (s state) maxUnavailable() int {
	ru := s.set.Spec.UpdateStrategy.RollingUpdate
	if ru == nil || ru.MaxUnavailable == nil {
		return 1
	}
	n, err := intstr.GetScaledValueFromIntOrPercent(ru.MaxUnavailable, count(s.set), false)
	if err != nil {
		return 1 // validation let no such value in
	}
	return max(n, 1)
}

// revisionFor is what a new pod of the number is made from.
func (s state) revisionFor(ordinal int) string {
	if s.rolling() && ordinal < s.partition() {
		return s.current
	}
	return s.update
}

// available reports whether a pod serves, as far as the set's order goes.
func (s state) available(p *corev1.Pod) bool {
	return p != nil && p.DeletionTimestamp == nil && p.Status.Phase == corev1.PodRunning &&
		podstate.Available(p, s.set.Spec.MinReadySeconds, s.since)
}

// outdated reports whether a pod is to be replaced by the rolling update.
func (s state) outdated(n numbered) bool {
	return s.rolling() && n.ordinal >= s.partition() && n.pod != nil && n.pod.DeletionTimestamp == nil && revisionOf(n.pod) != s.update
}

// hopeless reports whether waiting for an outdated pod to become ready is of no
// use: none of its containers runs, or one cannot. One that runs is left to it, even
// if it was never ready: it may be a database that replays its log, or an init
// container that restores one.
func (s state) hopeless(p *corev1.Pod) bool {
	return !podstate.Ready(p) && (crashing(p) || !runs(p))
}

func runs(p *corev1.Pod) bool {
	return slices.ContainsFunc(slices.Concat(p.Status.InitContainerStatuses, p.Status.ContainerStatuses), func(c corev1.ContainerStatus) bool {
		return c.State.Running != nil
	})
}

func crashing(p *corev1.Pod) bool {
	for _, c := range slices.Concat(p.Status.InitContainerStatuses, p.Status.ContainerStatuses) {
		if w := c.State.Waiting; w != nil && w.Reason != "ContainerCreating" && w.Reason != "PodInitializing" {
			return true
		}
	}
	return false
}

// decide returns what to do now.
func (s state) decide() plan {
	if s.awaitsOldPods() {
		return s.deleteOldPods()
	}
	var p plan
	if s.set.Spec.PodManagementPolicy == appsv1.ParallelPodManagement {
		s.parallel(&p)
		s.roll(&p)
	} else if s.ordered(&p) {
		s.roll(&p)
	}
	// A failed pod stays during its backoff, so that its status shows the cause.
	p.delete = slices.DeleteFunc(p.delete, func(pod *corev1.Pod) bool { return s.delayed.Has(pod.Name) })
	p.create = slices.DeleteFunc(p.create, func(c creation) bool { return s.delayed.Has(podName(s.set, c.ordinal)) })
	return p
}

// parallel brings all numbers to what is wanted at once.
func (s state) parallel(p *plan) {
	for _, n := range s.replicas {
		switch {
		case n.pod == nil:
			p.create = append(p.create, creation{n.ordinal, s.revisionFor(n.ordinal)})
		case podstate.Terminal(n.pod) && n.pod.DeletionTimestamp == nil:
			p.delete = append(p.delete, n.pod)
		}
	}
	for _, n := range slices.Backward(s.condemned) {
		if n.pod.DeletionTimestamp == nil {
			p.condemn = append(p.condemn, n)
		}
	}
}

// ordered takes one step, and reports whether there was none to take.
func (s state) ordered(p *plan) bool {
	for _, n := range s.replicas {
		switch {
		case n.pod == nil:
			p.create = append(p.create, creation{n.ordinal, s.revisionFor(n.ordinal)})
			return false
		case n.pod.DeletionTimestamp != nil:
			return false
		case podstate.Terminal(n.pod), !s.available(n.pod) && s.outdated(n) && s.hopeless(n.pod):
			p.delete = append(p.delete, n.pod)
			return false
		case !s.available(n.pod):
			return false
		}
	}
	for i, n := range slices.Backward(s.condemned) {
		if n.pod.DeletionTimestamp != nil {
			return false
		}
		// One that is not available goes when none below it is in trouble: what
		// it may wait for comes first.
		troubled := slices.ContainsFunc(s.condemned[:i], func(n numbered) bool { return !s.available(n.pod) })
		if !s.available(n.pod) && troubled {
			return false
		}
		p.condemn = append(p.condemn, n)
		return false
	}
	return true
}

// roll replaces outdated pods, from the highest number down.
func (s state) roll(p *plan) {
	budget := s.maxUnavailable() - s.omitted()
	for _, n := range s.replicas {
		if !s.available(n.pod) {
			budget--
		}
	}
	served := s.omitted() == 0 // all above are updated and available
	for _, n := range slices.Backward(s.replicas) {
		ok := s.available(n.pod)
		if s.outdated(n) && !podstate.Terminal(n.pod) {
			switch {
			case ok && budget > 0:
				budget--
				p.delete = append(p.delete, n.pod)
			case !ok && (served || !podstate.Ready(n.pod)): // A pod within minReadySeconds serves, so it waits for its turn.
				p.delete = append(p.delete, n.pod)
			}
			ok = false
		}
		served = served && ok
	}
}

// status computes the status, and when a pod that is ready now becomes
// available, or 0.
func (s state) status() (appsv1.StatefulSetStatus, time.Duration) {
	out := *s.set.Status.DeepCopy()
	out.ObservedGeneration = s.set.Generation
	out.Replicas, out.ReadyReplicas, out.AvailableReplicas = 0, 0, 0
	out.CurrentReplicas, out.UpdatedReplicas = 0, 0
	out.CurrentRevision, out.UpdateRevision = s.current, s.update
	var next time.Duration
	for _, n := range slices.Concat(s.replicas, s.condemned) {
		if n.pod == nil {
			continue
		}
		out.Replicas++
		if n.pod.Status.Phase == corev1.PodRunning {
			wait, ready := podstate.AvailableIn(n.pod, time.Duration(s.set.Spec.MinReadySeconds)*time.Second, s.since)
			switch {
			case ready && wait == 0:
				out.AvailableReplicas++
				fallthrough
			case ready:
				out.ReadyReplicas++
			}
			if wait > 0 && (next == 0 || wait < next) {
				next = wait
			}
		}
		if n.pod.DeletionTimestamp != nil {
			continue
		}
		if revisionOf(n.pod) == s.current {
			out.CurrentReplicas++
		}
		if revisionOf(n.pod) == s.update {
			out.UpdatedReplicas++
		}
	}
	if s.current != s.update && s.complete(out) {
		out.CurrentRevision, out.CurrentReplicas = s.update, out.UpdatedReplicas
	}
	return out, next
}

// complete reports whether the set has exactly the wanted pods, all of them updated and ready.
func (s state) complete(status appsv1.StatefulSetStatus) bool {
	want := int32(count(s.set))
	return status.Replicas == want && status.UpdatedReplicas == want && status.ReadyReplicas == want
}
