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

	"github.com/tripod-cluster/tripod/dataplane/announce"
	"github.com/tripod-cluster/tripod/internal/host/statefile"
)

const (
	// Lifetime is how long an address stays after noded stops renewing it. It is longer than a restart of noded. To
	// keep two nodes from holding one address, it is shorter than the time until the control plane marks the node
	// NotReady (40 s after the last heartbeat, which is at most 10 s old).
	Lifetime      = 20 * time.Second
	renewInterval = 4 * time.Second
	// Announcements are repeated, as a switch or a neighbour may lose one.
	announceCount    = 5
	announceInterval = 200 * time.Millisecond
	// releaseDelay is how long this node keeps an address after ownership moves to another node. It ends while the new
	// owner is still announcing, so that neighbours end up with the new owner's MAC address.
	releaseDelay = 500 * time.Millisecond
	// missingAnnotationGrace is how long an address is kept after its Service was replaced without the allocation annotation.
	// The control plane restores the annotation, but may need a leader election first.
	missingAnnotationGrace = 20 * time.Second
)

// Config configures an L2Announcer.
type Config struct {
	Cluster
	// Alive reports whether the failure detector can reach a node; it notices a failure before the control plane does.
	// If nil, all nodes count as reachable. The optional Changed signals that its results may have changed.
	Alive   func(node string) bool
	Changed <-chan struct{}
	// Isolated reports whether no other host is reachable, which suggests that this host is partitioned. Returning
	// reports whether a node that is not yet Alive responds to pings again. If either is nil, it counts as false.
	// Changed also signals changes of Isolated.
	Isolated  func() bool
	Returning func(node string) bool
	// Serves reports whether this node can handle connections to Services. After a boot, the node acquires no address
	// until it can. Nil means always.
	Serves func() bool
	// Heard reports whether this node had recent contact with the control plane, so that its caches are current. Nil
	// means always.
	Heard func() bool
	// StateFile stores the held addresses and their previous owners across restarts.
	StateFile string
}

// L2Announcer holds the LoadBalancer IPs that this node owns and announces them by ARP or NDP. Create it with New and
// call Run once.
type L2Announcer struct {
	cfg  Config
	log  *slog.Logger
	wake trigger
	// receivedAdvertisements carries ARP and NDP packets from other machines about this node's addresses.
	receivedAdvertisements chan announce.Advertisement

	// Only Run's goroutine uses these fields.
	held             map[netip.Addr]*heldAddress
	reclaimAt        map[netip.Addr]time.Time // see mayReclaim
	yieldedAddrs     map[netip.Addr]bool      // addresses given up to a node with newer information
	concededAt       map[netip.Addr]time.Time // when an address was left to the winner of a tie
	conns            map[connKey]*announce.Conn
	lastOwner        map[netip.Addr]string // the node last chosen for each address
	unreachableNodes map[string]nodeInfo   // nodes that were not alive at the last reconcile
	lastIsolated     time.Time             // the last time that no other node was alive
	handoverRules    dualStackNFTables
	nodes            []nodeInfo // as of the last reconcile
	reports          nodeReports
	probes           prober
	state            *statefile.Writer[map[netip.Addr]string]

	mu                 sync.Mutex
	unannouncedReasons map[netip.Addr]string // why an owned address is not announced
	heldAddrs          []netip.Addr
	failovers          map[netip.Addr]*failover // only Run writes the map and accesses the values' fields
	addrsBeingProbed   map[netip.Addr]bool

	local localStatus
}

// New returns an L2Announcer. It does not change the host.
func New(cfg Config) *L2Announcer {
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
	return &L2Announcer{cfg: cfg, log: cfg.Logger, wake: make(trigger, 1), receivedAdvertisements: make(chan announce.Advertisement, 256), handoverRules: dualStackNFTables{name: handoverTable}, held: map[netip.Addr]*heldAddress{},
		reclaimAt:    map[netip.Addr]time.Time{},
		yieldedAddrs: map[netip.Addr]bool{}, conns: map[connKey]*announce.Conn{}, lastOwner: map[netip.Addr]string{}, unannouncedReasons: map[netip.Addr]string{},
		concededAt: map[netip.Addr]time.Time{},
		probes:     prober{skipProbeAfter: map[netip.Addr]time.Time{}}, local: localStatus{changed: make(trigger, 1)},
		state: statefile.NewWriter[map[netip.Addr]string](cfg.StateFile, func(err error) {
			cfg.Logger.Warn("cannot save the held load balancer addresses; retrying, because they would move when noded restarts", "err", err)
		})}
}

// Addresses returns the addresses that this node currently holds.
func (k *L2Announcer) Addresses() []netip.Addr {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Clone(k.heldAddrs)
}

// Healthy returns an error that lists the addresses that this node owns but cannot announce.
func (k *L2Announcer) Healthy() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	var out []string
	for _, a := range slices.SortedFunc(maps.Keys(k.unannouncedReasons), netip.Addr.Compare) {
		out = append(out, k.unannouncedReasons[a])
	}
	if len(out) == 0 {
		return nil
	}
	return errors.New("load balancer address not announced: " + strings.Join(out, "; "))
}

// Run holds and announces addresses until ctx is done. It leaves them assigned, so that the next process can adopt them
// within Lifetime.
func (k *L2Announcer) Run(ctx context.Context) error {
	cachesSynced, stop, err := k.cfg.watch(ctx, k.wake)
	if err != nil {
		return err
	}
	defer stop()
	defer k.close()
	k.adoptPreviousAddresses()
	k.local.setServing(len(k.held) > 0 || k.cfg.Serves()) // If a previous process left addresses, it also left its Service rules.
	synced, due := false, false
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			k.renewOnExit(time.Now())
			return nil
		case <-cachesSynced:
			synced, due, cachesSynced = true, true, nil
		case <-k.wake:
			due = true
		case <-k.cfg.Changed:
			due = true
		case w := <-k.receivedAdvertisements:
			k.onAdvertisement(w, time.Now())
		case <-timer.C:
		}
		now := time.Now()
		if !k.local.isServing() && k.cfg.Serves() {
			k.local.setServing(true)
			due = true
		}
		if synced && due {
			due = !k.reconcile(ctx, now)
		}
		next := k.probeFailovers(now, k.runTimers(now))
		if !k.local.isServing() {
			next = earlier(next, now.Add(servingPollInterval))
		}
		timer.Reset(time.Until(next))
	}
}

// renewOnExit gives the next process a full Lifetime to adopt the addresses. It skips those that expired while this
// process hung, because another node may hold them now.
func (k *L2Announcer) renewOnExit(now time.Time) {
	k.forEachHeld(func(a netip.Addr, h *heldAddress) {
		if h.releaseAt.IsZero() && now.Before(h.expiresAt) {
			_ = announce.Put(h.link, a, Lifetime)
		}
	})
}

func (k *L2Announcer) close() {
	for _, w := range k.conns {
		_ = w.Close()
	}
	k.handoverRules.close()
	k.state.Close()
}

// reconcile acquires the addresses that this node owns and schedules the release of the others. It returns false if it
// must be retried.
func (k *L2Announcer) reconcile(ctx context.Context, now time.Time) bool {
	all, err := k.cfg.Nodes.Lister().List(labels.Everything())
	if err != nil {
		return false // Listing a cache cannot fail.
	}
	nodes := make([]nodeInfo, len(all))
	for i, n := range all {
		nodes[i] = newNodeInfo(n, k.cfg.Alive(n.Name))
	}
	k.reports.update(all, nodes)
	svcs, err := k.cfg.Services.Lister().List(labels.Everything())
	if err != nil {
		return false
	}
	nodeReturned := false // A node is reachable again. If it was partitioned, it may have announced every address.
	unreachable := map[string]nodeInfo{}
	for _, m := range nodes {
		if !m.alive {
			unreachable[m.name] = m
		} else if _, was := k.unreachableNodes[m.name]; was {
			nodeReturned = true
		}
	}
	k.unreachableNodes = unreachable
	if len(unreachable) > 0 && !slices.ContainsFunc(nodes, func(m nodeInfo) bool { return m.alive && m.name != k.cfg.NodeName }) {
		k.lastIsolated = now
	}
	wanted := allocatedAddresses(svcs, k.cfg.endpointSliceLookup())
	// An address that switched to BGP is kept for missingAnnotationGrace, which gives the routers time to learn it.
	maps.DeleteFunc(wanted, func(_ netip.Addr, c serviceAddress) bool { return !c.allocation.Way.OnSegment() })
	problems, failovers := map[netip.Addr]string{}, map[netip.Addr]*failover{}
	probes, serving, host := map[netip.Addr]*probe{}, k.local.isServing() || k.cfg.Serves(), sync.OnceValues(announce.ReadHost)
	for _, a := range slices.SortedFunc(maps.Keys(wanted), netip.Addr.Compare) {
		name, known := chooseOwner(wanted[a], nodes)
		k.probes.recordOwnership(a, name != "" && name != k.cfg.NodeName, k.reports.addrsUsedOutsideCluster[a], now)
		if name == k.cfg.NodeName {
			var s *failover
			if name, s = k.resolveFailover(wanted[a], nodes, now); s != nil {
				failovers[a] = s
			}
		}
		h := k.held[a]
		switch {
		case h != nil && k.yieldedAddrs[a]: // The address is about to be removed.
		case name == k.cfg.NodeName && h == nil && k.yieldedAddrs[a] && k.concededAt[a].IsZero() && !k.cfg.Heard() && !k.mayReclaim(a, now):
			problems[a] = a.String() + " was yielded to another machine that announces it, and the control plane is unreachable to confirm the owner"
		case name == k.cfg.NodeName && h == nil && failovers[a] != nil && now.Before(failovers[a].assumeUnusedAt):
		case name == k.cfg.NodeName && h == nil && !serving:
		case name == k.cfg.NodeName && h == nil:
			delete(k.yieldedAddrs, a)
			p, err := k.acquireAddress(host, wanted[a], k.previousOwner(wanted[a], nodes), now)
			if p != nil {
				probes[a] = p
			}
			if err != nil {
				problems[a] = err.Error()
			}
		case h == nil:
			if known && k.cfg.Heard() { // Another node is the confirmed owner. Having yielded must not prevent a later failover.
				delete(k.yieldedAddrs, a)
				delete(k.concededAt, a)
				delete(k.reclaimAt, a)
			}
		case name == k.cfg.NodeName || !known:
			if !h.releaseAt.IsZero() || nodeReturned { // Announce again, because another node may have announced the address.
				h.releaseAt, h.announcementsSent, h.announceAt = time.Time{}, 0, now
			}
			if why := h.unreachableReason(a, now); why != "" {
				problems[a] = why
			}
		case h.releaseAt.IsZero() || h.releaseAt.After(now.Add(releaseDelay)): // This also cuts missingAnnotationGrace short.
			h.releaseAt = now.Add(releaseDelay)
			k.log.Info("load balancer address is moving to another node", "address", a.String(), "node", name)
		}
		if known {
			k.lastOwner[a] = name
		}
	}
	maps.DeleteFunc(k.lastOwner, func(a netip.Addr, _ string) bool { _, ok := wanted[a]; return !ok })
	maps.DeleteFunc(k.probes.skipProbeAfter, func(a netip.Addr, _ time.Time) bool { _, ok := wanted[a]; return !ok })
	maps.DeleteFunc(k.concededAt, func(a netip.Addr, _ time.Time) bool { _, ok := wanted[a]; return !ok })
	maps.DeleteFunc(k.reclaimAt, func(a netip.Addr, _ time.Time) bool { _, ok := wanted[a]; return !ok })
	k.probes.activeProbes = probes
	k.local.setConflicts(k.conflictingMACByAddr(now))
	k.forEachHeld(func(a netip.Addr, h *heldAddress) {
		if _, ok := wanted[a]; ok {
			return
		}
		releaseAt := now.Add(releaseDelay) // The address is no longer allocated.
		if slices.ContainsFunc(svcs, func(s *corev1.Service) bool { return hasIngressIP(s, a) }) {
			releaseAt = now.Add(missingAnnotationGrace)
		}
		if h.releaseAt.IsZero() || releaseAt.Before(h.releaseAt) {
			h.releaseAt = releaseAt
		}
	})
	k.nodes = nodes
	k.syncHandoverRules(ctx, nodes) // The rules must exist before the first announcement.
	k.mu.Lock()
	defer k.mu.Unlock()
	for a, why := range problems {
		if k.unannouncedReasons[a] != why {
			k.cfg.recordEvent(wanted[a].svc, corev1.EventTypeWarning, "NotAnnounced", fmt.Sprintf("node %s cannot serve %s: %s", k.cfg.NodeName, a, why))
		}
	}
	k.unannouncedReasons, k.failovers, k.addrsBeingProbed = problems, failovers, map[netip.Addr]bool{}
	for a := range probes {
		k.addrsBeingProbed[a] = true
	}
	return len(problems) == 0
}
