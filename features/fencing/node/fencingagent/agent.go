// Package fencingagent holds a node's fencing lease, and stops the fenced pods when the lease expires.
//
// The rules of the protocol are in api/fencing. An [Agent] runs one loop for each thing that can stall: renewals at
// the witnesses, requests to the control plane, the packet filter, the freezer, the watchdog and the log. The loops
// share one lock, which is never held during a call that waits for the network, a disk or an nftables transaction.
package fencingagent

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/api/fencing"
	"github.com/tripod-cluster/tripod/api/fencing/agentapi"
	"github.com/tripod-cluster/tripod/features/fencing/node/fencingagent/packetfilter"
	"github.com/tripod-cluster/tripod/features/fencing/node/fencingagent/watchdog"
)

// tick is how often the loops check for changes that only the passing of time causes.
const tick = 250 * time.Millisecond

// Network reaches the control plane and the witnesses. See transport.Client.
type Network interface {
	Sync(context.Context, fencing.SyncRequest) (fencing.SyncResponse, error)
	Renew(ctx context.Context, witness fencing.WitnessRef, lease string) (bool, error)
	Peers() []string
}

// Filter is the part of packetfilter.Filter that an Agent uses.
type Filter interface {
	Apply(packetfilter.Rules) (repaired bool, err error)
	Remove() error
}

// Timers is implemented by packetfilter.Timers.
type Timers interface {
	Start(now time.Duration) (*packetfilter.Timer, error)
	Confirm(*packetfilter.Timer) error
	StopSharing()
}

// Freezer is implemented by freezer.Freezer.
type Freezer interface {
	Apply(frozenByCgroup map[string]bool) error
}

// Watchdog is implemented by watchdog.Watchdog.
type Watchdog interface {
	Feed(timeout time.Duration) watchdog.State
	Stop() error
}

// Config holds the dependencies of an Agent.
type Config struct {
	// RuntimeDir must exist, and must be on a file system in memory.
	RuntimeDir string
	// Now reads a monotonic clock that continues across restarts of the process.
	Now func() time.Duration
	// TCPPorts and UDPPorts stay open when the host's traffic is blocked, like those of the peers and the witnesses.
	TCPPorts, UDPPorts []uint16

	Network  Network
	Filter   Filter
	Timers   Timers
	Freezer  Freezer
	Watchdog Watchdog
	Log      *slog.Logger
}

// Agent is safe for concurrent use.
type Agent struct {
	cfg Config

	// These locks are taken before mu. They keep an older state from being applied after a newer one.
	filterMu, freezerMu sync.Mutex

	wakeRounds, wakeSync, wakeFilter, wakeFreezer, wakeWatchdog, wakeStatus signal

	mu        sync.Mutex
	lease     leaseState
	workloads agentapi.Workloads
	rounds    roundState
	sync      syncState
	published publishedStatus
	problems  map[Component]string
	stopping  bool
	// frozen is true if the lease is blocked and the freezer has stopped the fenced pods.
	frozen      bool
	watchdog    watchdog.State
	witnessID   string
	witnessPort int
	bonds       []fencing.Bond
}

// New returns an Agent that continues the lease of an earlier process, if there was one since the boot.
func New(cfg Config) *Agent {
	a := &Agent{cfg: cfg, problems: map[Component]string{}, rounds: roundState{witnesses: map[fencing.WitnessRef]*witnessState{}}}
	for _, s := range []*signal{&a.wakeRounds, &a.wakeSync, &a.wakeFilter, &a.wakeFreezer, &a.wakeWatchdog, &a.wakeStatus} {
		*s = make(signal, 1)
	}
	a.lease, a.workloads = loadState(cfg.RuntimeDir)
	a.published.changed = make(chan struct{})
	return a
}

// Run holds the lease until ctx ends, and then stops the watchdog. It removes the packet filter unless the lease is
// still armed or a cleanup is pending.
func (a *Agent) Run(ctx context.Context) {
	var loops sync.WaitGroup
	loop := func(interval time.Duration, wake signal, step func()) {
		loops.Go(func() {
			for ctx.Err() == nil {
				step()
				select {
				case <-ctx.Done():
				case <-wake:
				case <-time.After(interval):
				}
			}
		})
	}
	loop(fencing.RenewInterval, a.wakeRounds, func() { a.startRound(ctx, &loops) })
	loop(tick, a.wakeSync, func() { a.syncIfDue(ctx) })
	loop(tick, a.wakeFilter, func() { _ = a.applyFilter() }) // Errors appear in the status.
	loop(tick, a.wakeFreezer, func() { _ = a.applyFreezer() })
	var logged agentapi.Status
	loop(tick, a.wakeStatus, func() { logged = a.logChanges(logged) })
	a.runWatchdog(ctx)
	loops.Wait()

	if err := a.applyFreezer(); err != nil {
		a.cfg.Log.Error("cannot update the pods' freezer state", "err", err)
	}
	a.filterMu.Lock()
	defer a.filterMu.Unlock()
	if !released(a.Status()) {
		a.cfg.Log.Warn("stopping with an armed lease: the fenced pods lose their network and storage unless noded-fencing.service starts again")
	} else if err := a.cfg.Filter.Remove(); err != nil {
		a.cfg.Log.Error("cannot remove the packet filter", "err", err)
	}
}

// Release prepares the end of Run. It asks the control plane to disarm the lease, and waits for that until ctx ends.
// The renewals continue meanwhile.
func (a *Agent) Release(ctx context.Context) {
	a.update(func() { a.stopping, a.sync.notBefore = true, 0 })
	for s := a.Status(); s.Armed && s.Cleanup == "" && ctx.Err() == nil; {
		s = a.WaitForChange(ctx, s.Version)
	}
}

// Finished reports whether the lease is released, and both the control plane and noded have said that fencing is off.
func (a *Agent) Finished() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.disabled() && !a.workloads.Enabled
}

// SetWitness announces the node's own witness to the control plane.
func (a *Agent) SetWitness(id string, port int) {
	a.update(func() { a.witnessID, a.witnessPort = id, port })
}

// SetBonds reports the host's bonds to the control plane.
func (a *Agent) SetBonds(bonds []fencing.Bond) { a.update(func() { a.bonds = bonds }) }

func released(s agentapi.Status) bool { return !s.Armed && s.Cleanup == "" }

// disabled reports whether fencing is off and nothing is left to enforce. The caller holds mu.
func (a *Agent) disabled() bool { return a.sync.disabled && !a.lease.Armed && a.lease.Cleanup == "" }

// update runs change with mu held, and makes the loops act on it.
func (a *Agent) update(change func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	change()
	a.wakeLoops()
}

func (a *Agent) wakeLoops() {
	for _, s := range []signal{a.wakeFilter, a.wakeFreezer, a.wakeWatchdog, a.wakeSync, a.wakeStatus} {
		s.send()
	}
}

// signal wakes a loop.
type signal chan struct{}

func (s signal) send() {
	select {
	case s <- struct{}{}:
	default:
	}
}
