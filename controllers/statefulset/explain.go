package statefulset

import (
	"fmt"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/controllers/runtime/podindex"
)

// explain says what a StatefulSet waits for.
func (c *controller) explain(namespace, name string) ([]runtime.Wait, error) {
	set, err := c.sets.StatefulSets(namespace).Get(name)
	if err != nil {
		return nil, err
	}
	pods := slices.DeleteFunc(podindex.Whole(c.pods.OwnedBy(set.UID)), func(p *corev1.Pod) bool { return !isOfSet(set, p.Name) })
	s := observe(set, set.Status.CurrentRevision, set.Status.UpdateRevision, pods, c.ran.Lasted)
	waits := append(runtime.DeletionWaits(set), s.waits()...)
	for _, n := range s.replicas {
		if n.pod != nil {
			continue
		}
		for _, claim := range newClaims(set, n.ordinal) {
			if have, err := c.claims.PersistentVolumeClaims(namespace).Get(claim.Name); err == nil && doomed(set, have) {
				waits = append(waits, runtime.Wait{For: fmt.Sprintf("PVC %s to be deleted before pod %s is created", claim.Name, podName(set, n.ordinal)), By: "controller persistentvolumeclaimprotection"})
			}
		}
		break
	}
	return append(waits, runtime.PodsWait(pods)...), nil
}

// waits says what the set waits for, but for its pods' own troubles.
func (s state) waits() (waits []runtime.Wait) {
	const me = "controller statefulset"
	add := func(by, format string, args ...any) {
		waits = append(waits, runtime.Wait{For: fmt.Sprintf(format, args...), By: by})
	}
	if s.set.Status.ObservedGeneration < s.set.Generation {
		add(me, "the controller to observe its latest generation")
	}
	if s.awaitsOldPods() {
		add(me, "%s of other revisions to end before any pod of revision %s is created (update strategy Recreate)", runtime.Pods(s.countOldPods()), s.update)
		return waits
	}
	missing, old, held := s.omitted(), 0, 0
	var blocker *numbered
	for i := range s.replicas {
		n := &s.replicas[i]
		switch {
		case n.pod == nil:
			missing++
		case s.rolling() && n.ordinal < s.partition() && revisionOf(n.pod) != s.update:
			held++
		case revisionOf(n.pod) != s.update:
			old++
		}
		if blocker == nil && n.pod != nil && !s.available(n.pod) {
			blocker = n
		}
	}
	ordered := s.set.Spec.PodManagementPolicy != appsv1.ParallelPodManagement
	if missing > 0 {
		if ordered && blocker != nil {
			add(me, "%s to be created: pods are created in order, and %s is not available", runtime.Pods(missing), blocker.pod.Name)
		} else {
			add(me, "%s to be created", runtime.Pods(missing))
		}
	}
	if old > 0 {
		switch {
		case !s.rolling():
			add("you", "%s to be deleted manually, then recreated from revision %s (update strategy %s)", runtime.Pods(old), s.update, s.set.Spec.UpdateStrategy.Type)
		case blocker != nil && s.outdated(*blocker) && ordered:
			add("you", "%s to be replaced by revision %s: %s is running but not ready; delete it if it will never become ready", runtime.Pods(old), s.update, blocker.pod.Name)
		case blocker != nil:
			add(me, "%s to be replaced by revision %s: %s has to become available first (maxUnavailable %d)", runtime.Pods(old), s.update, blocker.pod.Name, s.maxUnavailable())
		default:
			add(me, "%s to be replaced by revision %s", runtime.Pods(old), s.update)
		}
	}
	if held > 0 {
		add("you", "%s to keep the old revision: numbered below the partition, %d", runtime.Pods(held), s.partition()-first(s.set))
	}
	if n := len(s.condemned); n > 0 {
		if ordered && blocker != nil {
			add(me, "%s to be deleted: pods are deleted in order, and %s is not available", runtime.Pods(n), blocker.pod.Name)
		} else {
			add(me, "%s to be deleted", runtime.Pods(n))
		}
	}
	return waits
}
