package nodeagent

import (
	"context"
	"fmt"
	"slices"
	"time"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/nodeagent/cri"
	"github.com/tripod-cluster/tripod/nodeagent/eviction"
	"github.com/tripod-cluster/tripod/nodeagent/node"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

const (
	// The next look at a resource is when pods could have taken what is left of it, within these bounds.
	soonestLook = 250 * time.Millisecond
	latestLook  = 10 * time.Second
	// What pods can take in a second. Disks are looked at as seldom as may be: inodes and bytes do not compare.
	memoryPace = 1 << 30
	pidPace    = 5000

	goneWithin = 30 * time.Second // after its grace, an evicted pod is waited for so long before the next one goes
)

// Pressures says what runs short on this node, as the cluster was told it, and what is free now.
func (a *Agent) Pressures() []string { return a.node.Pressures() }

// ImageDirs are where the runtime keeps images, once it has said.
func (a *Agent) ImageDirs() []string { return a.node.ImageDirs() }

// Absent is why the cluster does not have this node, after the last try to register it.
func (a *Agent) Absent() error { return a.node.Absent() }

// watchPressure ends pods, one at a time, while what a condition is about is short. Each condition has its own
// goroutine: to count files takes long, and memory cannot wait for it. pace is how much pods can take in a second.
func (a *Agent) watchPressure(ctx context.Context, of v1.NodeConditionType, pace uint64) {
	for {
		room, went := a.relieve(ctx, of)
		pause := max(time.Duration(min(float64(room)/float64(pace), latestLook.Seconds())*float64(time.Second)), soonestLook)
		if went {
			pause = soonestLook
		}
		if !sleep(ctx, pause) {
			return
		}
	}
}

func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// relieve looks once, and ends a pod if it must. It returns when that is gone.
func (a *Agent) relieve(ctx context.Context, of v1.NodeConditionType) (room uint64, went bool) {
	short, room := a.due(of)
	if of == v1.NodeDiskPressure && a.clearDisk(ctx, short) {
		short, room = a.due(of)
	}
	for _, s := range short {
		u, ok := eviction.First(a.uses(ctx, s), s.Resource, int64(s.Threshold))
		if !ok {
			continue
		}
		// To measure may have taken long.
		if now, _ := a.due(of); !slices.ContainsFunc(now, func(n node.Shortage) bool { return n.Signal == s.Signal && n.Soft == s.Soft }) {
			break
		}
		a.evictFor(ctx, u, s)
		if of == v1.NodeDiskPressure {
			a.settleDisk(ctx)
			a.cleared = time.Time{} // its images are of no use now
		}
		return 0, true
	}
	if len(short) > 0 { // nobody's end would help; to measure all pods again and again would not either
		a.cfg.Logger.Warn("no pod is evicted, since none that may be has enough of what is short: find what else has it, or set evictionHard", "short", short[0].String())
		room = ^uint64(0)
	}
	return room, false
}

// due are the shortages about which something must be done.
func (a *Agent) due(of v1.NodeConditionType) ([]node.Shortage, uint64) {
	short, room := a.node.Shortages(of)
	return slices.DeleteFunc(short, func(s node.Shortage) bool { return !s.Due }), room
}

// evictable are the pods that may be ended as failed: one whose work is over has its outcome, also if the API has not heard it.
func (a *Agent) evictable() []*v1.Pod {
	return slices.DeleteFunc(a.allocated(""), func(p *v1.Pod) bool {
		w := a.worker(p.UID)
		return w == nil || w.done.Load() && p.DeletionTimestamp == nil
	})
}

// uses measures what each pod has of what is short.
func (a *Agent) uses(ctx context.Context, s node.Shortage) []eviction.Use {
	if s.Dir != "" {
		return a.diskUses(ctx, s)
	}
	measure := a.cgroups.WorkingSet
	if s.Resource == node.PIDs {
		measure = a.cgroups.Tasks
	}
	var out []eviction.Use
	for _, p := range a.evictable() {
		if n, err := measure(p.UID, cri.QOS(p)); err == nil { // else it has not begun
			out = append(out, eviction.Use{Pod: p, Amount: n})
		}
	}
	return out
}

// evictFor ends a pod for a shortage, and waits until it has given back what it had.
func (a *Agent) evictFor(ctx context.Context, u eviction.Use, s node.Shortage) {
	w := a.worker(u.Pod.UID)
	if w == nil {
		return
	}
	stop := pods.Stop{Grace: evictGrace, Reason: eviction.Reason, Disrupted: true,
		Message: fmt.Sprintf("The node was low on resource: %s. Threshold quantity: %s, available: %s. The pod was using %s, request is %s. ",
			s.Resource, s.Amount(s.Threshold), s.Amount(s.Left), s.Amount(uint64(u.Amount)), s.Amount(uint64(eviction.Asked(u.Pod, s.Resource))))}
	if s.Soft {
		stop.Grace = max(min(grace(u.Pod), a.cfg.SoftEvictionGrace), evictGrace)
	}
	a.events.Event(a.node.Ref(), v1.EventTypeWarning, "EvictionThresholdMet", "Attempting to reclaim "+string(s.Resource)+": "+s.String())
	a.metrics.evictions.WithLabelValues(s.Signal).Inc()
	a.evict(u.Pod, stop)
	of := s.Condition()
	for end := time.Now().Add(stop.Grace + goneWithin); !w.cleaned() && time.Now().Before(end) && sleep(ctx, soonestLook); {
		if !s.Soft {
			continue
		}
		if now, _ := a.due(of); len(now) > 0 && !now[0].Soft { // its grace is more than the node can give
			w.hurry(evictGrace)
		}
	}
}

// makeRoom ends the pods that are in the way of a critical one, and says whether there is room then.
func (a *Agent) makeRoom(p *v1.Pod) bool {
	n := a.nodeForAdmission()
	yield := eviction.Yielding(p, a.allocated(p.UID), func(others []*v1.Pod) bool { return admit(p, others, n) == nil })
	for _, y := range yield {
		a.evict(y, pods.Stop{Grace: grace(y), Reason: "Preempting", Message: "Preempted in order to admit critical pod " + p.Namespace + "/" + p.Name, Disrupted: true})
		a.yield(y.UID)
	}
	return len(yield) > 0
}

// evict ends a pod as failed, and tells why.
func (a *Agent) evict(p *v1.Pod, stop pods.Stop) {
	if w := a.worker(p.UID); w != nil {
		a.cfg.Logger.Warn("pod evicted", "pod", p.Namespace+"/"+p.Name, "why", stop.Message)
		a.event(p, v1.EventTypeWarning, stop.Reason, stop.Message)
		w.condemn(stop)
	}
}
