// Package guard enforces network policies on a node.
//
// Its inputs are the policy state from the control plane (Update), pod addresses (Admit) and pod termination (Forget).
// It writes the rules that package dataplane/netpolicy/rules compiles. No container starts before Admit returns, when the kernel
// has the pod's rules.
//
// The rules stay when Run returns. The last state is saved on disk, so that pods can start after a reboot with no
// reachable peer. A pod that was deleted from the API stays isolated until its last process exits.
package guard

import (
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/dataplane/netpolicy"
	"github.com/tripod-cluster/tripod/dataplane/netpolicy/rules"
	"github.com/tripod-cluster/tripod/dataplane/netrules"
)

// initialSyncTimeout is how long after startup pods wait for the first update from a peer. A busy peer can delay the
// request for 6 s, and then wait 8 s for its caches.
const initialSyncTimeout = 15 * time.Second

// Config configures a Guard.
type Config struct {
	File string // where the last State is kept
	// Owner protects the rules from other programs. With nil, flushed rules are restored within two seconds.
	Owner *netrules.Owner
	// Bridge is the name of the pod bridge, or empty if there is none.
	Bridge string
	// Leave returns the name of the third-party CNI to which enforcement is left, or "" for the built-in network. It
	// must not block.
	Leave func() string
	// Off disables enforcement: the Guard removes its rules and saved state, and admits every pod.
	Off bool
	// WaitForTunnelSources keeps the rules of an earlier process until SetTunnelSources was called, for at most 10 s.
	WaitForTunnelSources bool
	// Warn is called with the reason when policies that isolate local pods may not be enforced. It is optional.
	Warn func(why string)
	Log  *slog.Logger
}

// Guard enforces network policies for the pods of one node. It is safe for concurrent use.
type Guard struct {
	cfg        Config
	ruleTables []*ruleTable
	startedAt  time.Time

	mu                sync.Mutex
	state             *netpolicy.State        // from the control plane or the disk; nil if none was ever received
	synced            bool                    // an update has arrived since startup
	feedErr           error                   // why no updates arrive; nil while the feed works
	feedErrSince      time.Time               // when the feed started failing
	feedAccessDenied  bool                    // the peer denies this node access
	podIPsByUID       map[string][]netip.Addr // pod IPs from the runtime, by UID
	deletedPods       map[string]deletedPod   // pods in podIPsByUID that were deleted from the API
	admittedPods      map[string]bool         // pods that Admit has already let start
	generation        uint64                  // incremented on every change
	appliedGeneration uint64                  // the generation that the kernel has
	applyErr          error                   // the error of the last rule write
	changed           chan struct{}           // closed and replaced when a field above changes
	syncRequested     chan struct{}

	ipBlockRewriter tunnelIPBlockRewriter

	// Only Run's goroutine uses these fields.
	savedPods               map[string]*netpolicy.Pod
	savedAt                 time.Time
	savedGeneration         uint64 // the generation that is on disk
	isSaveFailing           bool
	delegatedToOtherCNI     bool   // enforcement is left to a third-party CNI
	hasRulesFromPreviousRun bool   // the kernel has rules of an earlier process
	lastProblem             string // the problem found by the last periodic check
	lastWarning             string
	warnedAt                time.Time
}

// New loads the saved state. It opens its sockets in the network namespace of the calling thread.
func New(cfg Config) (*Guard, error) {
	g := &Guard{cfg: cfg, startedAt: time.Now(), podIPsByUID: map[string][]netip.Addr{}, deletedPods: map[string]deletedPod{}, admittedPods: map[string]bool{}, changed: make(chan struct{}), syncRequested: make(chan struct{}, 1)}
	if g.cfg.Leave == nil {
		g.cfg.Leave = func() string { return "" }
	}
	if g.cfg.Warn == nil {
		g.cfg.Warn = func(string) {}
	}
	if _, err := os.Stat("/proc/net/if_inet6"); err != nil { // Without IPv6 in the kernel, pods have no link-local addresses to filter.
		g.cfg.Bridge = ""
	}
	if !cfg.Off {
		g.loadStateFile()
	}
	for _, f := range []netrules.Family{netrules.IPv4, netrules.IPv6} {
		t, err := netrules.OpenProtectedTable(cfg.Owner, f, rules.Name)
		if err != nil {
			return nil, errors.Join(fmt.Errorf("network policies: %w", err), g.close())
		}
		exists, err := t.Exists()
		if err != nil {
			return nil, errors.Join(fmt.Errorf("network policies: %w", err), t.Close(), g.close())
		}
		g.ruleTables = append(g.ruleTables, &ruleTable{planner: rules.Planner{Family: f, Bridge: g.cfg.Bridge}, kernelTable: t, existsInKernel: exists})
		g.hasRulesFromPreviousRun = g.hasRulesFromPreviousRun || exists
	}
	return g, nil
}

// markDirty starts a new generation and wakes Run to rewrite the rules. The caller holds g.mu.
func (g *Guard) markDirty() {
	g.generation++
	g.wakeWaiters()
	select {
	case g.syncRequested <- struct{}{}:
	default:
	}
}

func (g *Guard) wakeWaiters() {
	close(g.changed)
	g.changed = make(chan struct{})
}
