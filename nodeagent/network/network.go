package network

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	v1 "k8s.io/api/core/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/internal/host/aligned"
	"github.com/tripod-cluster/tripod/internal/host/rtnetlink"
	"github.com/tripod-cluster/tripod/internal/host/sysctl"
)

const (
	// resyncEvery repairs what nobody told us of.
	resyncEvery = time.Minute
	// settle gathers changes that come together into one turn.
	settle = 200 * time.Millisecond
	// patience is how long a network that was ready may fail before the node is
	// called not ready, which takes its pods out of their Services. Kubelet gives
	// the runtime as long.
	patience = 30 * time.Second
	// sandboxSetup is how long the runtime is expected to need for a sandbox's network. The resync covers slower ones.
	sandboxSetup = 10 * time.Second
)

// Network keeps the pod network of this host as the Nodes of the cluster need it.
type Network struct {
	cfg    Config
	log    *slog.Logger
	kick   chan struct{}
	lacks  []string                       // hints that hold as long as the process
	ranges atomic.Pointer[[]netip.Prefix] // of SetServiceRanges
	routed atomic.Bool                    // see Routed

	// Of the goroutine that makes the turns.
	firewalls  []*firewall
	advertised []string // links that hear routers
	modprobed  bool     // br_netfilter was asked for
	kernel     sysctl.Enforcer
	repaired   map[string]repairedSandbox // those whose host ports were written again, by ID
	hostPorts  hostPortWatch
	// badResults are CNI results that said nothing at the last look.
	badResults map[string]bool
	plugins    pluginDirs
	// configuredAt is when the CNI configuration changed last. A sandbox that was being created then has the old MTU.
	configuredAt time.Time

	change cniSwitch
	bridge bridgeEvents
	// podByCacheFile maps the path of a CNI result, which contains the sandbox ID, to the UID of its pod.
	podByCacheFile sync.Map

	podFilter   *podFilter
	vxlanFilter []*filterTable
	encryption  encryptionState

	mu    sync.Mutex
	ready error
	bad   time.Time       // since when turns fail; zero: the last one did not
	said  map[string]bool // problems already logged
	hints []string
	other string // who else makes the pods' network
}

// New checks the configuration. Nothing of the host is touched before Run.
func New(cfg Config) (*Network, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, fmt.Errorf("pod network: %w", err)
	}
	n := &Network{cfg: cfg, log: cfg.Logger, kick: make(chan struct{}, 1), said: map[string]bool{}, repaired: map[string]repairedSandbox{},
		ready: errors.New("pod network: not set up yet")}
	if why := cfg.ipv6UnavailableReason(); why != "" && n.has(ipv6) {
		if n.primary() == ipv6 {
			return nil, fmt.Errorf("pod network: the cluster's pods have IPv6, and %s", why)
		}
		// A cluster that gains IPv6 must not lose this node by it.
		n.cfg.ClusterCIDRs = cfg.ClusterCIDRs[:1]
		n.lacks = []string{"pods of this node get no IPv6 address: " + why}
	}
	n.plugins.configured = cfg.CNIBinDirs
	n.firewalls = newFirewalls(cfg.TableOwner, n.cfg.ClusterCIDRs)
	n.podFilter, n.vxlanFilter = newPodFilter(cfg.TableOwner), ipFilterTables(cfg.TableOwner, vxlanTable)
	if n.configured() {
		n.ready = nil // a restart must not make the node NotReady for a moment
	}
	foreign, _, _ := findThirdPartyCNIConfig(cfg.CNIConfDir)                    // Sync has the error
	if !n.existsInConfDir(cniFile) && !n.existsInConfDir(cniSwitchMarkerFile) { // otherwise pods may still run on the built-in network
		n.setOther(foreign)
	}
	return n, nil
}

// has tells whether pods have a family.
func (n *Network) has(f family) bool { return firstPrefixOfFamily(f, n.cfg.ClusterCIDRs).IsValid() }

func (n *Network) primary() family { return familyOf(n.cfg.ClusterCIDRs[0].Addr()) }

// configured tells whether our CNI configuration is in place.
func (n *Network) configured() bool {
	return n.existsInConfDir(cniFile) && n.cfg.Mode == ModeAuto
}

// Ready returns nil when pods can be given an address, and otherwise what is missing.
func (n *Network) Ready() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.ready
}

// Routed reports whether this process has written the routes to the pods, or has found that another CNI does. Unlike
// Ready, it is false at first after a boot, which keeps the CNI configuration but not the routes.
func (n *Network) Routed() bool { return n.routed.Load() }

// Other is the CNI configuration by which somebody else makes the pods' network, as of the last turn; "" where noded does.
func (n *Network) Other() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.other
}

func (n *Network) setOther(foreign string) {
	if foreign == "" && n.cfg.Mode == ModeNone {
		foreign = "network.mode none"
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.other = foreign
}

// Run keeps the network until ctx ends and leaves it as it is then: pods live on.
func (n *Network) Run(ctx context.Context) error {
	reg, err := n.cfg.Nodes.Informer().AddEventHandler(cache.ResourceEventHandlerFuncs{
		AddFunc:    func(any) { n.Kick() },
		DeleteFunc: func(any) { n.Kick() },
		UpdateFunc: func(old, new any) {
			a, b := toNode(old.(*v1.Node)), toNode(new.(*v1.Node))
			if !slices.Equal(a.ips, b.ips) || !slices.Equal(a.blocks, b.blocks) || a.publicKey != b.publicKey || a.requiresEncryption != b.requiresEncryption {
				n.Kick()
			}
		},
	})
	if err != nil {
		return fmt.Errorf("pod network: watch nodes: %w", err)
	}
	defer func() { _ = n.cfg.Nodes.Informer().RemoveEventHandler(reg) }()
	for _, f := range n.firewalls {
		defer f.close()
	}
	defer n.closeFilters()
	// The service route and forwarding need no API: Services that noded knew
	// before a restart go on while the API is away.
	n.Kick()
	go n.listen(ctx)

	tick := time.NewTicker(resyncEvery)
	defer tick.Stop()
	look := aligned.Tick(ctx, sysctlCheckInterval)
	backoff := time.Second
	n.cleanCNIResultCache()
	var retry <-chan time.Time
	var cni string
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-look:
			_ = n.syncSysctls() // the next turn has the error
			n.removeStaleHostPortRules(ctx)
			if len(n.badResults) > 0 {
				n.cleanCNIResultCache()
			}
			was := cni
			cni = n.cniFingerprint(ctx)
			if n.hostPortsChanged() || n.bridge.settled(time.Now()) || cni != was || time.Since(n.configuredAt) < sandboxSetup ||
				slices.ContainsFunc(n.firewalls, (*firewall).lost) || n.podFilter.lost() ||
				slices.ContainsFunc(n.vxlanFilter, (*filterTable).lost) || n.encryption.publishFailed {
				n.Kick()
			}
			continue
		case <-n.kick:
			select {
			case <-time.After(settle):
			case <-ctx.Done():
				return nil
			}
			select {
			case <-n.kick:
			default:
			}
		case <-tick.C:
			n.cleanCNIResultCache()
		case <-retry:
		}
		retry = nil
		err := n.Sync(ctx)
		n.setReady(err)
		if err != nil {
			retry = time.After(backoff)
			backoff = min(2*backoff, 30*time.Second)
		} else {
			backoff = time.Second
		}
	}
}

// setReady takes in how a turn ended.
func (n *Network) setReady(err error) {
	n.mu.Lock()
	was := n.ready
	switch {
	case err == nil:
		n.bad = time.Time{}
	case n.bad.IsZero():
		n.bad = time.Now()
	}
	if err != nil && was == nil && time.Since(n.bad) < patience {
		n.mu.Unlock()
		n.log.Debug("pod network: sync failed; retrying", "err", err)
		return
	}
	n.ready = err
	n.mu.Unlock()
	switch {
	case err != nil && (was == nil || was.Error() != err.Error()):
		n.log.Warn("pod network is not ready", "err", err)
	case err == nil && was != nil:
		n.log.Info("pod network is ready")
	}
}

// Kick asks for a turn soon.
func (n *Network) Kick() {
	select {
	case n.kick <- struct{}{}:
	default:
	}
}

// listen turns what netlink tells into turns: a route that somebody deletes is
// back in a moment. Where it missed something, the next turn looks.
func (n *Network) listen(ctx context.Context) {
	said := false
	rtnetlink.Watch(ctx, rtnetlink.Watcher{
		Route: func(u netlink.RouteUpdate) {
			if u.Protocol == RouteProtocol && u.Type == unix.RTM_DELROUTE {
				n.Kick()
			}
		},
		Link: func(u netlink.LinkUpdate) {
			if n.owns(u.Attrs()) && (u.Attrs().Name != cniBridge || n.bridge.record(u, time.Now())) {
				n.Kick()
			}
		},
		Addr: func(u netlink.AddrUpdate) {
			if a, ok := netip.AddrFromSlice(u.LinkAddress.IP); ok && n.needs(a.Unmap()) {
				n.Kick()
			}
		},
		Began: func() { said = false; n.Kick() },
		Failed: func(err error) {
			if !said {
				n.log.Warn("pod network: cannot subscribe to netlink changes; resyncing once a minute instead", "err", err)
			}
			said = true
		},
	})
}

// needs tells whether an address of the host concerns the network.
func (n *Network) needs(a netip.Addr) bool {
	return a == n.cfg.DNS || slices.Contains(n.cfg.NodeIPs, a) || firstPrefixOfFamily(familyOf(a), n.cfg.ClusterCIDRs).Contains(a)
}

// owns tells whether a link's change can concern the network: pods' own links come and go.
func (n *Network) owns(a *netlink.LinkAttrs) bool {
	return a != nil && a.MasterIndex == 0 && !strings.HasPrefix(a.Name, "veth") && a.Name != "lo"
}
