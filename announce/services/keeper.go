package services

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/tripod-cluster/tripod/announce"
)

const (
	// Lifetime is how long an address outlives a noded that stopped renewing it: longer than a restart takes, and
	// shorter than the control plane needs to give a silent node up (40 s after its last word, which is 10 s old at
	// most), so that two nodes do not have one.
	Lifetime = 20 * time.Second
	renewal  = 4 * time.Second
	// Announcements are repeated, as a switch or a neighbour may lose one.
	tellTimes = 5
	tellEvery = 200 * time.Millisecond
	// overlap is how long an address stays here after another node has taken it, which it does at the same time as
	// this one gives it up: within the other's announcements, so that they have the last word.
	overlap = 500 * time.Millisecond
	// unmarked is how long an address stays whose Service somebody has replaced without the mark: the control plane puts
	// that back, which may need another leader first.
	unmarked = 20 * time.Second
)

// Config is what a Keeper needs.
type Config struct {
	Cluster
	// Alive says whether a node is heard on the network, which it is no more before the control plane has noticed; nil:
	// nobody listens. Changed, if any, delivers when its word may be another.
	Alive   func(node string) bool
	Changed <-chan struct{}
	// Isolated says whether no other host counts as alive, so that this one may be cut off; Returning, whether a node that
	// is not Alive answers pings again. Nil means never. Changed also delivers when Isolated changes.
	Isolated  func() bool
	Returning func(node string) bool
	// Serves says whether this node can handle connections to Services. After a boot it takes no address until then;
	// nil: always.
	Serves func() bool
	// Heard says whether the control plane spoke to this node lately, so that what this one knows is true; nil: always.
	Heard func() bool
	// StateFile has the addresses that are here, and from which nodes, for the next process.
	StateFile string
}

// Keeper has this node's addresses. It is made by New; Run is called once.
type Keeper struct {
	cfg  Config
	log  *slog.Logger
	wake bell
	// words are what other machines say of this node's addresses.
	words chan announce.Word

	// These are Run's own.
	held    map[netip.Addr]*holding
	yielded map[netip.Addr]bool // left to another one that knows more
	wires   map[port]*announce.Wire
	chosen  map[netip.Addr]string // the node that an address was given last
	silent  map[string]machine    // nodes that did not live when it was decided last
	lonely  time.Time             // when no other node lived, last
	astray  tables
	nodes   []machine // as of the last decision
	reports nodeReports
	probes  prober
	state   stateWriter

	mu       sync.Mutex
	problems map[netip.Addr]string // why an address is not here that should be
	have     []netip.Addr
	standIns map[netip.Addr]*standIn // Run alone writes it, and looks into them
	probing  map[netip.Addr]bool

	local localStatus
}

// New makes a Keeper. It touches nothing.
func New(cfg Config) *Keeper {
	if cfg.Alive == nil {
		cfg.Alive = func(string) bool { return true }
	}
	if cfg.Heard == nil {
		cfg.Heard = func() bool { return true }
	}
	if cfg.Isolated == nil {
		cfg.Isolated = func() bool { return false }
	}
	if cfg.Returning == nil {
		cfg.Returning = func(string) bool { return false }
	}
	if cfg.Serves == nil {
		cfg.Serves = func() bool { return true }
	}
	return &Keeper{cfg: cfg, log: cfg.Logger, wake: make(bell, 1), words: make(chan announce.Word, 256), astray: tables{name: handoverTable}, held: map[netip.Addr]*holding{},
		yielded: map[netip.Addr]bool{}, wires: map[port]*announce.Wire{}, chosen: map[netip.Addr]string{}, problems: map[netip.Addr]string{},
		probes: prober{trusted: map[netip.Addr]time.Time{}}, local: localStatus{changed: make(bell, 1)},
		state: stateWriter{file: cfg.StateFile, failed: func(err error) {
			cfg.Logger.Warn("load balancers' addresses will move when noded restarts", "err", err)
		}}}
}

// Addresses are those that this node has now.
func (k *Keeper) Addresses() []netip.Addr {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Clone(k.have)
}

// Healthy says which addresses this node should have and has not.
func (k *Keeper) Healthy() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	var out []string
	for _, a := range slices.SortedFunc(maps.Keys(k.problems), netip.Addr.Compare) {
		out = append(out, k.problems[a])
	}
	if len(out) == 0 {
		return nil
	}
	return errors.New("load balancer address not announced: " + strings.Join(out, "; "))
}

// Run has the addresses until ctx ends. It leaves them then: the next process goes on within Lifetime.
func (k *Keeper) Run(ctx context.Context) error {
	known, stop, err := k.cfg.follow(ctx, k.wake)
	if err != nil {
		return err
	}
	defer stop()
	defer k.close()
	k.adopt()
	k.local.setServing(len(k.held) > 0 || k.cfg.Serves()) // with addresses left by an earlier process, its rules are there too
	synced, due := false, false
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			k.leave(time.Now())
			return nil
		case <-known:
			synced, due, known = true, true, nil
		case <-k.wake:
			due = true
		case <-k.cfg.Changed:
			due = true
		case w := <-k.words:
			k.heard(w, time.Now())
		case <-timer.C:
		}
		now := time.Now()
		if !k.local.isServing() && k.cfg.Serves() {
			k.local.setServing(true)
			due = true
		}
		if synced && due {
			due = !k.decide(ctx, now)
		}
		next := k.inquire(now, k.work(now))
		if !k.local.isServing() {
			next = earlier(next, now.Add(lookAgain))
		}
		timer.Reset(time.Until(next))
	}
}

// leave gives who comes next the whole lifetime. What ran out while this process hung may be another node's by now.
func (k *Keeper) leave(now time.Time) {
	k.each(func(a netip.Addr, h *holding) {
		if h.ends.IsZero() && now.Before(h.until) {
			_ = announce.Put(h.link, a, Lifetime)
		}
	})
}

func (k *Keeper) close() {
	for _, w := range k.wires {
		_ = w.Close()
	}
	k.astray.close()
	k.state.wait()
}

// decide compares what is here with what should be. It says whether all is: if not, it is to be tried again.
func (k *Keeper) decide(ctx context.Context, now time.Time) bool {
	all, err := k.cfg.Nodes.Lister().List(labels.Everything())
	if err != nil {
		return false // a cache has no errors
	}
	machines := make([]machine, len(all))
	for i, n := range all {
		machines[i] = see(n, k.cfg.Alive(n.Name))
	}
	k.reports.update(all, machines)
	svcs, err := k.cfg.Services.Lister().List(labels.Everything())
	if err != nil {
		return false
	}
	back := false // a node that was silent for a while: if that was its own fault, it may have had every address meanwhile
	silent := map[string]machine{}
	for _, m := range machines {
		if !m.alive {
			silent[m.name] = m
		} else if _, was := k.silent[m.name]; was {
			back = true
		}
	}
	k.silent = silent
	if len(silent) > 0 && !slices.ContainsFunc(machines, func(m machine) bool { return m.alive && m.name != k.cfg.NodeName }) {
		k.lonely = now
	}
	wanted := claims(svcs, k.cfg.slicesOf())
	// An address that is routed from now on stays like one without its mark, until the routers know.
	maps.DeleteFunc(wanted, func(_ netip.Addr, c claim) bool { return !c.given.Way.OnSegment() })
	problems, standIns := map[netip.Addr]string{}, map[netip.Addr]*standIn{}
	probes, serving, host := map[netip.Addr]*probe{}, k.local.isServing() || k.cfg.Serves(), sync.OnceValues(announce.ReadHost)
	for _, a := range slices.SortedFunc(maps.Keys(wanted), netip.Addr.Compare) {
		name, known := choose(wanted[a], machines)
		k.probes.observe(a, name != "" && name != k.cfg.NodeName, k.reports.conflicts[a], now)
		if name == k.cfg.NodeName {
			var s *standIn
			if name, s = k.standsIn(wanted[a], machines, now); s != nil {
				standIns[a] = s
			}
		}
		h := k.held[a]
		switch {
		case h != nil && k.yielded[a]: // about to go
		case name == k.cfg.NodeName && h == nil && k.yielded[a] && !k.cfg.Heard():
			problems[a] = a.String() + " is left to another machine that announces it, while the control plane cannot be asked whose it is"
		case name == k.cfg.NodeName && h == nil && standIns[a] != nil && now.Before(standIns[a].free):
		case name == k.cfg.NodeName && h == nil && !serving:
		case name == k.cfg.NodeName && h == nil:
			delete(k.yielded, a)
			p, err := k.acquire(host, wanted[a], k.before(wanted[a], machines), now)
			if p != nil {
				probes[a] = p
			}
			if err != nil {
				problems[a] = err.Error()
			}
		case h == nil:
			if known && k.cfg.Heard() { // it is another's by right: having given way once is no reason not to stand in later
				delete(k.yielded, a)
			}
		case name == k.cfg.NodeName || !known:
			if !h.ends.IsZero() || back { // another one may have told the neighbours otherwise
				h.ends, h.told, h.tell = time.Time{}, 0, now
			}
			if why := h.problem(a, now); why != "" {
				problems[a] = why
			}
		case h.ends.IsZero() || h.ends.After(now.Add(overlap)): // also one that waited for its mark
			h.ends = now.Add(overlap)
			k.log.Info("load balancer address goes to another node", "address", a.String(), "node", name)
		}
		if known {
			k.chosen[a] = name
		}
	}
	maps.DeleteFunc(k.chosen, func(a netip.Addr, _ string) bool { _, ok := wanted[a]; return !ok })
	maps.DeleteFunc(k.probes.trusted, func(a netip.Addr, _ time.Time) bool { _, ok := wanted[a]; return !ok })
	k.probes.active = probes
	k.local.setConflicts(k.conflicts(now))
	k.each(func(a netip.Addr, h *holding) {
		if _, ok := wanted[a]; ok {
			return
		}
		ends := now.Add(overlap) // nobody's any more
		if slices.ContainsFunc(svcs, func(s *corev1.Service) bool { return names(s, a) }) {
			ends = now.Add(unmarked)
		}
		if h.ends.IsZero() || ends.Before(h.ends) {
			h.ends = ends
		}
	})
	k.nodes = machines
	k.handOver(ctx, machines) // before the neighbours are told
	k.mu.Lock()
	defer k.mu.Unlock()
	for a, why := range problems {
		if k.problems[a] != why {
			k.cfg.say(wanted[a].svc, corev1.EventTypeWarning, "NotAnnounced", fmt.Sprintf("node %s cannot serve %s: %s", k.cfg.NodeName, a, why))
		}
	}
	k.problems, k.standIns, k.probing = problems, standIns, map[netip.Addr]bool{}
	for a := range probes {
		k.probing[a] = true
	}
	return len(problems) == 0
}
