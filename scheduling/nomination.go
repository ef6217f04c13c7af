package scheduling

import (
	"slices"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/internal/kube/podtable"
	"github.com/tripod-cluster/tripod/scheduling/cluster"
	"github.com/tripod-cluster/tripod/scheduling/plugin"
)

// nominationStatus tracks status.nominatedNodeName of a pending pod. The scheduler's in-memory nomination is
// authoritative and the status lags behind it, so a watch event for one of the scheduler's own writes must not be
// mistaken for an external change.
type nominationStatus struct {
	writeMu sync.Mutex // held during a status write, so that the latest decision is written last

	// The fields below are guarded by Scheduler.mu.
	publishedNode    string   // the value that the API has, or will have after the last write
	lastWriteFailed  bool     // the last write failed, so the API may have either value
	unobservedWrites []string // values that were written and that the watch has not shown yet
}

// recordPendingWrite records that node is about to be written, and reports whether a write is needed.
func (n *nominationStatus) recordPendingWrite(node string) bool {
	if node == n.publishedNode && !n.lastWriteFailed {
		return false
	}
	if node != n.publishedNode {
		n.unobservedWrites = append(n.unobservedWrites, node)
	}
	n.publishedNode, n.lastWriteFailed = node, false
	return true
}

// observe takes a changed value from the watch, and reports whether another client wrote it.
func (n *nominationStatus) observe(node string) (foreign bool) {
	if i := slices.Index(n.unobservedWrites, node); i >= 0 {
		n.unobservedWrites = n.unobservedWrites[i+1:]
		return false
	}
	n.publishedNode = node
	return true
}

// syncNomination updates the nomination of a queued pod after a watch event. The pod's
// status counts when the pod is new to the queue, or when another client changed it.
// The caller holds the lock.
func (s *Scheduler) syncNomination(e *pending, old *podtable.Row) {
	node, status := s.cluster.NominatedOn(e.pod.UID), e.pod.Status.NominatedNodeName
	if (old == nil || old.Template.Status.NominatedNodeName != status) && e.nomination.observe(status) {
		node = status
	}
	s.setNomination(e.pod, node)
}

// setNomination reserves resources for the pod on the node, or clears the reservation if node is empty. It requeues the
// pods that can use the previously reserved resources. The caller holds the lock.
func (s *Scheduler) setNomination(p *cluster.Pod, node string) {
	before := s.cluster.NominatedOn(p.UID)
	s.cluster.Nominate(s.nominee(p, node), node)
	if before != node {
		s.releaseReservation(before)
	}
}

// nominee returns the pod with the requests that it will have on the node. If a nomination did not cover the pod's devices,
// the replacements of its victims would take their room, and the pod would preempt without end.
func (s *Scheduler) nominee(p *cluster.Pod, node string) *cluster.Pod {
	if node == "" || !s.cfg.Profiles.Gates.NodeAllocatableResources {
		return p
	}
	n := s.cluster.Get(node)
	if n == nil {
		return p
	}
	for _, filter := range s.profiles[p.Spec.SchedulerName].Filters {
		estimator, ok := filter.(plugin.Estimator)
		if !ok {
			continue
		}
		if requests, differ := estimator.RequestsOn(p, n, s.objects); differ {
			amended := *p
			amended.Requests = requests
			p = &amended
		}
	}
	return p
}

// releaseReservation requeues the pods that were rejected because of a nomination on the node.
func (s *Scheduler) releaseReservation(node string) {
	if n := s.cluster.Get(node); n != nil {
		s.tell(plugin.Change{Kind: plugin.PodRemoved, Node: n})
	}
}

// requeueNominatedPods requeues the pods that are nominated on the node.
func (s *Scheduler) requeueNominatedPods(n *cluster.Node) {
	for _, p := range n.Nominated {
		if e := s.queue.byUID[p.UID]; e != nil && e.at == waiting {
			s.queue.wake(e, time.Now())
		}
	}
}

// nominateOnNode nominates the pod on the node. Pods of lower priority lose their nomination
// there and are scheduled again; they are returned. The caller holds the lock.
func (s *Scheduler) nominateOnNode(p *cluster.Pod, n *cluster.Node) (cleared []*pending) {
	for _, q := range slices.Clone(n.Nominated) {
		if q.Priority >= p.Priority || q.UID == p.UID {
			continue
		}
		s.cluster.Nominate(q, "")
		if e := s.queue.byUID[q.UID]; e != nil {
			cleared = append(cleared, e)
			if e.at == waiting {
				s.queue.wake(e, time.Now())
			}
		}
	}
	s.setNomination(p, n.Name)
	if len(cleared) > 0 {
		s.releaseReservation(n.Name) // they may have reserved more than the pod takes
	}
	return cleared
}
