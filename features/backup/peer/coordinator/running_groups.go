package coordinator

import (
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

// A node works on one group at a time, because each capture needs space in its pool and each upload needs memory. A group
// that has run for slowAfter no longer holds the others back: it counts only towards maxGroups and maxGroupsPerNode.
const (
	concurrentGroups = 4
	maxGroups        = 8
	maxGroupsPerNode = 2
	slowAfter        = 30 * time.Second
)

// runningGroup has what is fixed when a group starts. Its volumes belong to its jobs until it ends.
type runningGroup struct {
	group
	usedNodes []string
	namespace string
	slowFrom  time.Time
	slow      bool
}

// runningGroups decides which groups may start.
type runningGroups []*runningGroup

func (r runningGroups) count(matches func(*runningGroup) bool) (all, fast int) {
	for _, g := range r {
		if matches(g) {
			all++
			if !g.slow {
				fast++
			}
		}
	}
	return all, fast
}

func (r runningGroups) on(node string) (all, fast int) {
	return r.count(func(g *runningGroup) bool { return slices.Contains(g.usedNodes, node) })
}

func (r runningGroups) hasRoom() bool {
	all, fast := r.count(func(*runningGroup) bool { return true })
	return all < maxGroups && fast < concurrentGroups
}

func (r runningGroups) isBusy(node string) bool {
	all, fast := r.on(node)
	return all >= maxGroupsPerNode || fast > 0
}

func (r runningGroups) sharesNode(g group) bool {
	return slices.ContainsFunc(g.nodes(), func(node string) bool {
		all, _ := r.on(node)
		return all > 0
	})
}

// admits refuses a second job for a pod, because one capture could resume the pod during the other.
func (r runningGroups) admits(g group) bool {
	hasJob := func(pod *podtable.Row) bool {
		return slices.ContainsFunc(r, func(other *runningGroup) bool {
			return slices.ContainsFunc(other.pods, func(p *podtable.Row) bool { return p.UID == pod.UID })
		})
	}
	if slices.ContainsFunc(g.nodes(), r.isBusy) || slices.ContainsFunc(g.pods, hasJob) {
		return false
	}
	return !slices.ContainsFunc(g.volumes, func(v *volume) bool { return v.needsIdleNodes }) || !r.sharesNode(g)
}

// prioritize moves the volumes of namespaces with a slow group to the end, so that one namespace cannot occupy a node.
func (r runningGroups) prioritize(volumes []*volume) []*volume {
	var first, last []*volume
	for _, v := range volumes {
		if slices.ContainsFunc(r, func(g *runningGroup) bool { return g.slow && g.namespace == v.Namespace }) {
			last = append(last, v)
		} else {
			first = append(first, v)
		}
	}
	return append(first, last...)
}

func (r *runningGroups) add(g group) *runningGroup {
	isBesideSlow := r.sharesNode(g)
	for _, v := range g.volumes {
		v.isBesideSlow = isBesideSlow
	}
	added := &runningGroup{group: g, usedNodes: g.nodes(), namespace: g.volumes[0].Namespace, slowFrom: time.Now().Add(slowAfter)}
	*r = append(*r, added)
	return added
}

// await removes and returns the next group that ends. It returns nil if one becomes slow first.
func (r *runningGroups) await(finished <-chan *runningGroup) *runningGroup {
	var becomesSlow <-chan time.Time
	oldest := slices.IndexFunc(*r, func(g *runningGroup) bool { return !g.slow })
	if oldest >= 0 {
		becomesSlow = time.After(time.Until((*r)[oldest].slowFrom))
	}
	select {
	case ended := <-finished:
		*r = slices.DeleteFunc(*r, func(g *runningGroup) bool { return g == ended })
		return ended
	case <-becomesSlow:
		(*r)[oldest].slow = true
		return nil
	}
}
