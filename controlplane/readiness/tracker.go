package readiness

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tripod-cluster/tripod/controlplane/systemd"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/raftfsm"
)

// Raft is the part of raftfsm.Node that this package uses.
type Raft interface {
	Leader() (raftfsm.PeerID, uint64)
	Members() []raftfsm.Member
	MustYield() (yield, checked bool)
	Status(context.Context) raftfsm.Status
}

// Tracker records what a peer is waiting for. It is safe for concurrent use.
type Tracker struct {
	raft      Raft
	storeSync *StoreSync
	peerPort  int
	log       *slog.Logger

	startEnded atomic.Bool

	mu         sync.Mutex
	waitingFor string
}

// NewTracker returns the tracker of a peer that is not ready yet. peerPort is the Raft port, for messages.
func NewTracker(raft Raft, storeSync *StoreSync, peerPort int, log *slog.Logger) *Tracker {
	return &Tracker{raft: raft, storeSync: storeSync, peerPort: peerPort, log: log, waitingFor: "the store to open"}
}

// Waiting returns a phrase that follows "waiting for", or "" if the peer is ready.
func (t *Tracker) Waiting() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.waitingFor
}

// Ready reports whether both the store and the Kubernetes API are serving.
func (t *Tracker) Ready() bool { return t.Waiting() == "" }

// SetWaiting records what the peer is waiting for, and reports a change to systemd and the log. "" means that the peer
// is ready.
func (t *Tracker) SetWaiting(what string) {
	t.mu.Lock()
	before := t.waitingFor
	t.waitingFor = what
	t.mu.Unlock()
	if before == what {
		return
	}
	if what == "" {
		systemd.Notify("STATUS=serving")
		t.log.Info("serving")
		return
	}
	systemd.Notify("STATUS=waiting for " + what)
	// The details after the colon change often during startup, so such changes are logged at debug level.
	level := slog.LevelInfo
	if subject, _, _ := strings.Cut(what, ":"); strings.HasPrefix(before, subject+":") {
		level = slog.LevelDebug
	}
	t.log.Log(context.Background(), level, "waiting", "for", what)
}

// AwaitStore waits until this peer belongs to a cluster that has a leader.
func (t *Tracker) AwaitStore(ctx context.Context) error {
	for {
		rctx, cancel := context.WithTimeout(ctx, 2*time.Second)
		err := t.storeSync.WaitUntilCurrent(rctx)
		cancel()
		why := t.splitBrainReason()
		if err == nil && why == "" {
			return nil
		}
		switch leader, _ := t.raft.Leader(); {
		case err == nil:
			t.SetWaiting(why)
		case len(t.raft.Members()) == 0:
			t.SetWaiting("the cluster to add this peer")
		case leader == 0:
			t.SetWaiting(waitReason(t.CheckLeader(), nil))
		default:
			t.SetWaiting("the store to catch up with the leader")
		}
		if !delay.Sleep(ctx, 200*time.Millisecond) {
			return ctx.Err()
		}
	}
}

// CheckLeader returns an error if this peer knows of no Raft leader.
func (t *Tracker) CheckLeader() error {
	if l, _ := t.raft.Leader(); l == 0 {
		return fmt.Errorf("no leader is known: a majority of the peers must be up and reach each other on port %d", t.peerPort)
	}
	return nil
}

// waitReason turns the readiness errors of the store and the API into a phrase that follows "waiting for". It returns ""
// if both are ready.
func waitReason(store, api error) string {
	switch {
	case store != nil:
		return "the store: " + store.Error()
	case api != nil:
		return "the Kubernetes API: " + api.Error()
	}
	return ""
}

// WatchAPI keeps the waiting reason current until ctx is cancelled. A readiness check passes through all of the API
// server's filters, so a ready server is checked only rarely, or when there is no leader.
func (t *Tracker) WatchAPI(ctx context.Context, apiReady func() error) {
	const waitingInterval, servingInterval, apiCheckInterval = 200 * time.Millisecond, time.Second, 10 * time.Second
	var lastReady time.Time // time of the last successful check; zero while not ready
	for {
		pause := servingInterval
		if leader := t.CheckLeader(); leader != nil || time.Since(lastReady) >= apiCheckInterval {
			what := waitReason(leader, apiReady())
			t.SetWaiting(what)
			if lastReady = time.Now(); what != "" {
				lastReady, pause = time.Time{}, waitingInterval
			}
		}
		if !delay.Sleep(ctx, pause) {
			return
		}
	}
}

// splitBrainReason returns what this peer is waiting for if a split brain exists or has not been ruled out yet, and ""
// otherwise. If both clusters served, nodes and clients would alternate between them.
func (t *Tracker) splitBrainReason() string {
	mustYield, checked := t.raft.MustYield()
	switch {
	case mustYield:
		return "an operator to resolve a split brain: another copy of this cluster is serving; `controld status` says what to do"
	case !checked:
		return "the peers of the replaced cluster to respond"
	}
	return ""
}
