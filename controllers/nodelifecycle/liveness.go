package nodelifecycle

import (
	"context"
	"maps"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	corelisters "k8s.io/client-go/listers/core/v1"
	"k8s.io/utils/clock"

	"github.com/tripod-cluster/tripod/api/machine"
)

// Liveness supplies evidence about nodes that needs no write to the store. All fields are required, and must be safe
// for concurrent use. Times are on the controller's clock.
type Liveness struct {
	// LastHeartbeat returns when any API server last received a heartbeat of the node, or the zero time. It does not block.
	LastHeartbeat func(node string) time.Time
	// Refresh updates the results of LastHeartbeat, and returns when an API server may last have missed a heartbeat.
	Refresh func(context.Context) (impairedAt time.Time)
	// MayBeRunning probes the node's host, and returns false if the node is down or unreachable.
	MayBeRunning func(context.Context, *corev1.Node) bool
}

// leasesOnly leaves the decision to the stored Leases.
var leasesOnly = Liveness{
	LastHeartbeat: func(string) time.Time { return time.Time{} },
	Refresh:       func(context.Context) time.Time { return time.Time{} },
	MayBeRunning:  func(context.Context, *corev1.Node) bool { return false },
}

const (
	// probeInterval is the longest time for which the result of a host's probe is reused.
	probeInterval = 20 * time.Second
	// countInterval is the shortest time between two counts of the silent nodes.
	countInterval = time.Second
)

// failureDetector decides whether a node is lost.
type failureDetector struct {
	Liveness
	pulse *pulse
	nodes corelisters.NodeLister
	clock clock.PassiveClock
	grace time.Duration

	mu           sync.Mutex
	probes       map[string]probeResult
	reachedAt    time.Time // when a probe last succeeded
	countedAt    time.Time
	allSilent    bool
	mostSilentAt time.Time
}

type probeResult struct {
	at      time.Time
	running bool
}

func (d *failureDetector) silence(node string) time.Duration {
	return min(d.pulse.silence(node), d.clock.Since(d.LastHeartbeat(node)))
}

// timeLeft returns 0 if the node is lost, and otherwise the time until it must be checked again.
func (d *failureDetector) timeLeft(ctx context.Context, n *corev1.Node, grace time.Duration) time.Duration {
	if left := grace - d.silence(n.Name); left > 0 {
		return left
	}
	impairedAt := d.Refresh(ctx)
	if left := grace - d.silence(n.Name); left > 0 {
		return left
	}
	// Nodes do not all return at once, so a widespread silence has an effect for longer than it is observed.
	if _, mostSilentAt := d.countSilent(); d.clock.Since(impairedAt) < d.grace || d.clock.Since(mostSilentAt) < 2*d.grace {
		return d.probe(ctx, n)
	}
	return 0
}

// probe returns 0 if the node's host is down, and otherwise the time until the next probe.
func (d *failureDetector) probe(ctx context.Context, n *corev1.Node) time.Duration {
	interval := min(probeInterval, d.grace/2)
	d.mu.Lock()
	result := d.probes[n.Name]
	d.mu.Unlock()
	age := d.clock.Since(result.at)
	if age >= interval {
		result.running = d.MayBeRunning(ctx, n)
		result.at, age = d.clock.Now(), 0
		d.mu.Lock()
		if d.probes[n.Name] = result; result.running {
			d.reachedAt = result.at
		}
		d.mu.Unlock()
	}
	if !result.running {
		return 0
	}
	return interval - age
}

// isolated reports whether the control plane neither hears nor reaches any of its several nodes.
func (d *failureDetector) isolated(ctx context.Context) bool {
	d.Refresh(ctx)
	all, _ := d.countSilent()
	d.mu.Lock()
	defer d.mu.Unlock()
	return all && d.clock.Since(d.reachedAt) > d.grace
}

// countSilent reports whether all nodes are silent now, and when most of them last fell silent together. A node counts
// as silent after half of the grace period, which all victims of an outage have reached when the first one is due.
func (d *failureDetector) countSilent() (all bool, mostAt time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.clock.Since(d.countedAt) < countInterval {
		return d.allSilent, d.mostSilentAt
	}
	nodes, _ := d.nodes.List(labels.Everything()) // A cache returns no error.
	var heard, overdue, lost int
	for _, n := range nodes {
		switch {
		case !reports(n) || machine.OffOnPurpose(n):
		case d.silence(n.Name) < d.grace/2:
			heard++
		case readiness(n) == corev1.ConditionUnknown:
			lost++
		default:
			overdue++
		}
	}
	if d.allSilent {
		// The control plane's own network may have been the cause of the failures.
		maps.DeleteFunc(d.probes, func(_ string, p probeResult) bool { return !p.running })
	}
	d.countedAt, d.allSilent = d.clock.Now(), heard == 0 && overdue+lost > 1
	if d.allSilent || overdue > max(heard, 1) {
		d.mostSilentAt = d.countedAt
	}
	return d.allSilent, d.mostSilentAt
}

// returned reports whether a node that was marked as lost sends heartbeats again, but has not written its status yet.
func (d *failureDetector) returned(ctx context.Context, n *corev1.Node) bool {
	if !markedLost(n) || machine.OffOnPurpose(n) {
		return false
	}
	d.Refresh(ctx)
	return d.clock.Since(d.LastHeartbeat(n.Name)) < d.grace
}

func (d *failureDetector) forget(node string) {
	d.pulse.forget(node)
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.probes, node)
}

// markedLost reports whether this controller has set the node's status to Unknown. Fencing and restores use other reasons.
func markedLost(n *corev1.Node) bool {
	ready := condition(n.Status.Conditions, corev1.NodeReady)
	return ready != nil && ready.Status == corev1.ConditionUnknown && ready.Reason == "NodeStatusUnknown"
}
