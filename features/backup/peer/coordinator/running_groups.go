package coordinator

import (
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

// A node works on one group at a time, because each capture needs space in its pool and each upload needs memory. A group
// that has run for slowAfter no longer holds the others back: it counts only as working. One that has made no progress for
// that long, as in a hook or on storage that hangs, counts only towards maxGroups and maxGroupsPerNode. These bound the memory,
// because all such groups may continue at once.
const (
	concurrentGroups        = 4
	maxWorkingGroups        = 8
	maxWorkingGroupsPerNode = 2
	maxGroups               = 48
	maxGroupsPerNode        = 6
	slowAfter               = 30 * time.Second
)

// runningGroup has what is fixed when a group starts. Its volumes belong to its jobs until it ends.
type runningGroup struct {
	group
	usedNodes []string
	namespace string
	slowFrom  time.Time
	// slow and waiting are as of the last update.
	slow, waiting bool
}

// runningGroups decides which groups may start.
type runningGroups []*runningGroup

// groupCounts has numbers of groups. Each includes the next.
type groupCounts struct{ all, working, fast int }

func (r runningGroups) count(matches func(*runningGroup) bool) (n groupCounts) {
	for _, g := range r {
		if !matches(g) {
			continue
		}
		n.all++
		if !g.waiting {
			n.working++
		}
		if !g.slow {
			n.fast++
		}
	}
	return n
}

func (r runningGroups) on(node string) groupCounts {
	return r.count(func(g *runningGroup) bool { return slices.Contains(g.usedNodes, node) })
}

func (r runningGroups) hasRoom() bool {
	n := r.count(func(*runningGroup) bool { return true })
	return n.all < maxGroups && n.working < maxWorkingGroups && n.fast < concurrentGroups
}

func (r runningGroups) isBusy(node string) bool {
	n := r.on(node)
	return n.all >= maxGroupsPerNode || n.working >= maxWorkingGroupsPerNode || n.fast > 0
}

func (r runningGroups) sharesNode(g group) bool {
	return slices.ContainsFunc(g.nodes(), func(node string) bool { return r.on(node).all > 0 })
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
	g.lastProgress = new(progressTime)
	g.lastProgress.touch()
	added := &runningGroup{group: g, usedNodes: g.nodes(), namespace: g.volumes[0].Namespace, slowFrom: time.Now().Add(slowAfter)}
	*r = append(*r, added)
	return added
}

// update reports whether a group has become slow or has begun to wait, so that another may be able to start.
func (r runningGroups) update() (changed bool) {
	for _, g := range r {
		slow := !time.Now().Before(g.slowFrom)
		waiting := slow && g.lastProgress.age() >= slowAfter
		changed = changed || slow && !g.slow || waiting && !g.waiting
		g.slow, g.waiting = slow, waiting
	}
	return changed
}

// await removes and returns the next group that ends. It returns nil if one becomes slow or begins to wait first.
func (r *runningGroups) await(finished <-chan *runningGroup) *runningGroup {
	for ticks := time.Tick(time.Second); ; {
		select {
		case ended := <-finished:
			*r = slices.DeleteFunc(*r, func(g *runningGroup) bool { return g == ended })
			r.update()
			return ended
		case <-ticks:
			if r.update() {
				return nil
			}
		}
	}
}
