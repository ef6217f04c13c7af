// Package heartbeats tells the leader when any peer last received a heartbeat from a node, whether or not the node's
// Lease could be written. All state is in memory. See docs/decisions/0026-leases-by-the-grace.md.
package heartbeats

import (
	"context"
	"maps"
	"runtime"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// reportRoute is where a peer serves its report to the leader.
var reportRoute = hostapi.Define[hostapi.None, report](hostapi.Spec{Path: "/tripod/v1/heartbeats", Listener: hostapi.PeerAPI, Caller: hostapi.Peers})

const (
	tickInterval = time.Second
	// stallThreshold is the scheduling delay above which a process may miss heartbeats. A request takes many such delays.
	stallThreshold = 500 * time.Millisecond
	// retention is the longest grace period that the configuration allows.
	retention = time.Hour
)

// report is the response of reportRoute. It has ages in nanoseconds, so the peers' clocks need not agree.
type report struct {
	HeartbeatAges map[string]time.Duration `json:"heartbeatAges"`
	StallAge      time.Duration            `json:"stallAge"`
}

// Recorder holds the arrival times of heartbeats at this peer, and the last time at which it may have missed some.
type Recorder struct {
	mu        sync.Mutex
	arrivals  map[string]time.Time
	tickedAt  time.Time
	stalledAt time.Time
}

// NewRecorder returns a Recorder. It counts as stalled while Run is not running.
func NewRecorder() *Recorder { return &Recorder{arrivals: map[string]time.Time{}} }

// Record notes that an authenticated heartbeat of the node has arrived.
func (r *Recorder) Record(node string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.arrivals[node] = time.Now()
}

// Run detects stalls of this process and drops old arrivals, until ctx ends.
func (r *Recorder) Run(ctx context.Context) {
	prune := time.NewTicker(retention)
	defer prune.Stop()
	for {
		runtime.Gosched() // A goroutine that a timer wakes skips the run queue, in which requests wait.
		r.mu.Lock()
		r.stalledAt, r.tickedAt = r.lastStallLocked(), time.Now()
		r.mu.Unlock()
		select {
		case <-ctx.Done():
			return
		case <-time.After(tickInterval):
		case <-prune.C:
			r.mu.Lock()
			maps.DeleteFunc(r.arrivals, func(_ string, at time.Time) bool { return time.Since(at) > retention })
			r.mu.Unlock()
		}
	}
}

func (r *Recorder) lastArrival(node string) time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.arrivals[node]
}

func (r *Recorder) lastStall() time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.lastStallLocked()
}

// lastStallLocked includes a stall that Run has not noticed yet, because other goroutines may resume before it does.
func (r *Recorder) lastStallLocked() time.Time {
	if time.Since(r.tickedAt) > tickInterval+stallThreshold {
		return time.Now()
	}
	return r.stalledAt
}

// Routes returns the route that the leader calls.
func (r *Recorder) Routes() []hostapi.Handler {
	return []hostapi.Handler{hostapi.Handle(reportRoute, r.report)}
}

func (r *Recorder) report(context.Context, hostapi.None) (report, error) {
	r.mu.Lock()
	out := report{HeartbeatAges: make(map[string]time.Duration, len(r.arrivals)), StallAge: time.Since(r.lastStallLocked())}
	for node, at := range r.arrivals {
		out.HeartbeatAges[node] = time.Since(at)
	}
	r.mu.Unlock()
	return out, nil
}

// Feature runs the Recorder together with the API server, and serves its heartbeats to the leader.
func (r *Recorder) Feature() feature.Feature {
	return feature.Feature{
		Routes: r.Routes(),
		ConnectAPI: func(ctx context.Context, _ feature.APIServer) error {
			go r.Run(ctx)
			return nil
		},
	}
}
