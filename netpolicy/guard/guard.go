// Package guard keeps a node's pods to the cluster's policies.
//
// It hears what the cluster says (Update), which addresses pods have (Admit) and who is gone (Forget), and writes the rules
// of package netpolicy/rules. No container of a pod starts before Admit returns: the kernel has its rules by then.
//
// Rules outlive the process. What was known is on disk, so that pods start by it after a reboot with no peer in reach.
// A pod that the cluster has forgotten stays isolated until its last process has ended.
package guard

import (
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/netpolicy"
	"github.com/tripod-cluster/tripod/netpolicy/rules"
	"github.com/tripod-cluster/tripod/netrules"
)

// firstWord is how long pods wait, after a start, for a peer that is silent.
const firstWord = 10 * time.Second

// Config is what New needs.
type Config struct {
	File string // where the last State is kept
	// Bridge is the link that joins the node's pods; "": none does.
	Bridge string
	// Leave says who else makes the pods' network, and so enforces policies; "": nobody. It must return at once.
	Leave func() string
	// Off has the Guard remove its rules, forget what it knew, and hold no pod back.
	Off bool
	// WaitForTunnelSources keeps the rules of an earlier process until SetTunnelSources was called, for at most 10 s.
	WaitForTunnelSources bool
	// Warn takes why policies that isolate pods of this node do not hold, or may not; nil: nobody wants to know.
	Warn func(why string)
	Log  *slog.Logger
}

// Guard is what the package documentation says. Its methods may be called at any time.
type Guard struct {
	cfg    Config
	tables []*table
	began  time.Time

	mu     sync.Mutex
	told   *netpolicy.State        // by the cluster, or the disk; nil: nothing was ever known
	heard  bool                    // the cluster has spoken since the start
	deaf   error                   // why the cluster does not tell; nil: it does
	since  time.Time               // of deaf
	older  bool                    // because the peer is of a release that knows no policies
	denied bool                    // because the peer denies this node access
	addrs  map[string][]netip.Addr // by UID, as the runtime says
	kept   map[string]keeping      // of addrs, which the cluster has forgotten
	passed map[string]bool         // pods whose rules were there once
	wanted uint64                  // counts changes
	made   uint64                  // the change that the kernel has
	err    error                   // why it has not the last one
	moved  chan struct{}           // closed and replaced when something above changes
	kick   chan struct{}

	tunnels tunnelSources

	// Of Run's goroutine.
	saved   map[string]*netpolicy.Pod
	savedAt time.Time
	turn    uint64 // that is on disk
	left    bool   // the rules are somebody else's
	old     bool   // the kernel has rules of an earlier process
	flaw    string // at the last look
	warned  string
	warnAt  time.Time
}

// New reads what was known before. It opens its sockets in the network namespace of the calling thread.
func New(cfg Config) (*Guard, error) {
	g := &Guard{cfg: cfg, began: time.Now(), addrs: map[string][]netip.Addr{}, kept: map[string]keeping{}, passed: map[string]bool{}, moved: make(chan struct{}), kick: make(chan struct{}, 1)}
	if g.cfg.Leave == nil {
		g.cfg.Leave = func() string { return "" }
	}
	if g.cfg.Warn == nil {
		g.cfg.Warn = func(string) {}
	}
	if _, err := os.Stat("/proc/net/if_inet6"); err != nil { // the kernel has no IPv6: no pod has an address of its link
		g.cfg.Bridge = ""
	}
	if !cfg.Off {
		g.load()
	}
	for _, f := range []netrules.Family{netrules.IPv4, netrules.IPv6} {
		t, err := netrules.OpenTable(f, rules.Name)
		if err != nil {
			return nil, errors.Join(fmt.Errorf("network policies: %w", err), g.close())
		}
		there, err := t.Exists()
		if err != nil {
			return nil, errors.Join(fmt.Errorf("network policies: %w", err), t.Close(), g.close())
		}
		g.tables = append(g.tables, &table{plan: rules.Planner{Family: f, Bridge: g.cfg.Bridge}, t: t, there: there})
		g.old = g.old || there
	}
	return g, nil
}

// change notes that the rules may have to be others. g.mu is held.
func (g *Guard) change() {
	g.wanted++
	g.move()
	select {
	case g.kick <- struct{}{}:
	default:
	}
}

func (g *Guard) move() {
	close(g.moved)
	g.moved = make(chan struct{})
}
