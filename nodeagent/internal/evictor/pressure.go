package evictor

import (
	"context"
	"fmt"
	"slices"
	"time"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/nodeagent/cri"
	"github.com/tripod-cluster/tripod/nodeagent/eviction"
	"github.com/tripod-cluster/tripod/nodeagent/node"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

const (
	// A resource is checked again when pods could have used up its headroom, within these bounds.
	minCheckInterval = 250 * time.Millisecond
	maxCheckInterval = 10 * time.Second
	// These are the bytes of memory and the PIDs that pods are assumed to consume per second at most. Disks have no
	// such rate, because inodes and bytes are not comparable, and are checked as rarely as possible.
	assumedMemoryBytesPerSecond = 1 << 30
	assumedPIDsPerSecond        = 5000

	evictedPodCleanupTimeout = 30 * time.Second // how long to wait for an evicted pod, after its grace period, before evicting the next
)

// watchPressure evicts pods one at a time while a pressure condition holds. rate is how much of the resource pods can
// consume per second.
func (m *Manager) watchPressure(ctx context.Context, condition v1.NodeConditionType, rate uint64) {
	for {
		headroom, evicted := m.Relieve(ctx, condition)
		pause := max(time.Duration(min(float64(headroom)/float64(rate), maxCheckInterval.Seconds())*float64(time.Second)), minCheckInterval)
		if evicted {
			pause = minCheckInterval
		}
		if !delay.Sleep(ctx, pause) {
			return
		}
	}
}

// Relieve checks the thresholds of one pressure condition. If necessary it evicts one pod and waits for its cleanup.
// headroom is how much of the resource can still be used before the next check is needed.
func (m *Manager) Relieve(ctx context.Context, condition v1.NodeConditionType) (headroom uint64, evicted bool) {
	shortages, headroom := m.thresholdsMet(condition)
	if condition == v1.NodeDiskPressure && m.reclaimDisk(ctx, shortages) {
		shortages, headroom = m.thresholdsMet(condition)
	}
	for _, s := range shortages {
		u, ok := eviction.SelectVictim(m.PodUsage(ctx, s), s.Resource, int64(s.Threshold))
		if !ok {
			continue
		}
		if condition == v1.NodeDiskPressure {
			m.releaseEndedLogs(ctx, s.Dir)
		}
		// Check again, because measuring may have taken a long time.
		if current, _ := m.thresholdsMet(condition); !slices.ContainsFunc(current, func(n node.Shortage) bool { return n.Signal == s.Signal && n.Soft == s.Soft }) {
			break
		}
		m.evictAndWait(ctx, u, s)
		if condition == v1.NodeDiskPressure {
			m.waitForDiskToSettle(ctx)
			m.lastReclaim = time.Time{} // Collect the evicted pod's images at the next check.
		}
		return 0, true
	}
	if len(shortages) > 0 { // No eviction would help, so avoid measuring all pods again soon.
		m.cfg.Logger.Warn("eviction threshold met, but no evictable pod uses a significant amount of the resource: find what else uses it, or set evictionHard", "short", shortages[0].String())
		headroom = ^uint64(0)
	}
	return headroom, false
}

// thresholdsMet returns the shortages that require action now, and the resource's headroom.
func (m *Manager) thresholdsMet(condition v1.NodeConditionType) ([]node.Shortage, uint64) {
	shortages, headroom := m.cfg.Node.Shortages(condition)
	return slices.DeleteFunc(shortages, func(s node.Shortage) bool { return !s.Due }), headroom
}

// PodUsage measures how much of the scarce resource each evictable pod uses.
func (m *Manager) PodUsage(ctx context.Context, s node.Shortage) []eviction.Use {
	if s.Dir != "" {
		return m.podDiskUsage(ctx, s)
	}
	measure := m.cfg.Cgroups.WorkingSet
	if s.Resource == node.PIDs {
		measure = m.cfg.Cgroups.Tasks
	}
	var out []eviction.Use
	for _, p := range m.cfg.Pods.Evictable() {
		if n, err := measure(p.UID, cri.QOS(p)); err == nil { // An error means that the pod has not started.
			out = append(out, eviction.Use{Pod: p, Amount: n})
		}
	}
	return out
}

// evictAndWait evicts a pod because of node pressure and waits until its resources are released.
func (m *Manager) evictAndWait(ctx context.Context, u eviction.Use, s node.Shortage) {
	w := m.cfg.Pods.Worker(u.Pod.UID)
	if w == nil {
		return
	}
	stop := pods.Stop{Grace: MinGrace, Reason: eviction.Reason, Disrupted: true,
		Message: fmt.Sprintf("The node was low on resource: %s. Threshold quantity: %s, available: %s. The pod was using %s, request is %s. ",
			s.Resource, s.Amount(s.Threshold), s.Amount(s.Left), s.Amount(uint64(u.Amount)), s.Amount(uint64(eviction.Requested(u.Pod, s.Resource))))}
	if s.Soft {
		stop.Grace = max(min(m.cfg.GracePeriod(u.Pod), m.cfg.SoftEvictionGrace), MinGrace)
	}
	m.cfg.NodeEvent(v1.EventTypeWarning, "EvictionThresholdMet", "Attempting to reclaim "+string(s.Resource)+": "+s.String())
	m.cfg.Evictions.WithLabelValues(s.Signal).Inc()
	m.cfg.Pods.Evict(u.Pod, stop)
	condition := s.Condition()
	for end := time.Now().Add(stop.Grace + evictedPodCleanupTimeout); !w.CleanedUp() && time.Now().Before(end) && delay.Sleep(ctx, minCheckInterval); {
		if !s.Soft {
			continue
		}
		if current, _ := m.thresholdsMet(condition); len(current) > 0 && !current[0].Soft { // A hard threshold is now met, so the node cannot wait for the grace period.
			w.ShortenGrace(MinGrace)
		}
	}
}
