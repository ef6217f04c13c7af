package stats

import (
	"sync"
	"time"
)

// Bounds on the window of a CPU usage rate. The minimum covers several CFS periods, and the maximum keeps the rate
// current.
const (
	minRateWindow = time.Second
	maxRateWindow = time.Minute
)

// rateTracker computes CPU usage rates from earlier samples. The zero value is ready to use.
type rateTracker struct {
	mu           sync.Mutex
	older, newer cpuSnapshot
}

type cpuSnapshot struct {
	takenAt         time.Time
	samplesByCgroup map[string]cpuSample
}

type cpuSample struct {
	takenAt time.Time
	cpuTime time.Duration
}

// baselineSnapshot returns the newest snapshot whose age is a valid rate window.
func (r *rateTracker) baselineSnapshot(now time.Time) (cpuSnapshot, bool) {
	for _, m := range []cpuSnapshot{r.newer, r.older} {
		if age := now.Sub(m.takenAt); age >= minRateWindow && age <= maxRateWindow {
			return m, true
		}
	}
	return cpuSnapshot{}, false
}

// hasBaseline reports whether a measurement that starts now can compute rates.
func (r *rateTracker) hasBaseline() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	m, ok := r.baselineSnapshot(time.Now())
	return ok && time.Since(m.takenAt) < maxRateWindow-runtimeTimeout
}

// setCPURates sets the rates in n and saves its counters. A new cgroup gets the average over its lifetime.
func (r *rateTracker) setCPURates(n *Node) {
	r.mu.Lock()
	defer r.mu.Unlock()
	base, _ := r.baselineSnapshot(n.At)
	now := cpuSnapshot{takenAt: n.At, samplesByCgroup: map[string]cpuSample{}}
	for g := range n.allCgroups {
		prev, ok := base.samplesByCgroup[g.Path]
		if !ok || prev.cpuTime > g.CPU {
			prev = cpuSample{takenAt: g.Started}
		}
		g.NanoCores = uint64(float64(g.CPU-prev.cpuTime) / max(g.At.Sub(prev.takenAt), minRateWindow).Seconds())
		now.samplesByCgroup[g.Path] = cpuSample{g.At, g.CPU}
	}
	if now.takenAt.Sub(r.newer.takenAt) >= minRateWindow {
		r.older, r.newer = r.newer, now
	}
}
