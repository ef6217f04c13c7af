package network

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/nodeagent/internal/wireguard"
)

const (
	wireGuardName = "tripod.wg"
	// sessionLifetime is how long WireGuard uses the keys of a handshake. Reachable peers renew them earlier.
	sessionLifetime = 3 * time.Minute
	// handshakeTimeout is how long a peer may be without a session before that is reported.
	handshakeTimeout = 30 * time.Second
)

var errNoWireGuard = errors.New("pod traffic must be encrypted, but this kernel has no WireGuard: run `modprobe wireguard`, boot a kernel that has the module, " +
	"or run `controld harden --pod-encryption none` on a peer")

// encryptionState is what the sync goroutine remembers about the WireGuard device.
type encryptionState struct {
	key            wireguard.PublicKey // the device's key, or zero without a device
	keySeenOnNode  bool                // the cached Node has had that key
	publishFailed  bool
	noSessionSince map[string]time.Time // by node name
	hints          []string
}

// mayEncrypt reports whether this node uses WireGuard with the nodes that require it. A node writes its own annotation,
// so only the cluster's settings can start encryption. Once started, it continues until no node requires it.
func (n *Network) mayEncrypt(ctx context.Context) bool {
	if n.cfg.Encrypt || (indexes{}).of(wireGuardName) >= 0 {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, publishTimeout)
	defer cancel()
	return n.cfg.EncryptionRequested != nil && n.cfg.EncryptionRequested(ctx)
}

// applyWireGuard reconciles the WireGuard device with the plan.
func (n *Network) applyWireGuard(ctx context.Context, p plan) error {
	if movesToVXLAN(p) {
		forgetPathMTUs(p.tunnel)
	}
	if !p.encryption.active() {
		n.encryption = encryptionState{}
		return removeLink(wireGuardName)
	}
	n.encryption.hints = nil
	err := n.configureWireGuard(ctx, p)
	if err != nil && !p.encryption.required { // Another node's annotation must not make this node NotReady.
		n.encryption.hints = append(n.encryption.hints, "the pods of nodes that require encryption are unreachable: "+err.Error())
		return nil
	}
	return err
}

func (n *Network) configureWireGuard(ctx context.Context, p plan) error {
	if n.cfg.VXLANPort >= math.MaxUint16 {
		return errors.New("pod traffic encryption uses the UDP port after network.vxlanPort: set a lower network.vxlanPort on every node")
	}
	port := uint16(n.cfg.VXLANPort + 1)
	link, err := ensureWireGuardLink(p.encryption.mtu)
	if err != nil {
		return err
	}
	device, err := wireguard.Read(wireGuardName)
	if err != nil {
		return err
	}
	if device.Port != port {
		err = device.SetPort(port)
	}
	if err == nil {
		err = setUp(link, firstPrefixOfFamily(ipv6, p.blocks).IsValid())
	}
	if err != nil {
		return fmt.Errorf("%w: if another program uses UDP port %d, change network.vxlanPort on every node", err, port)
	}
	var addrs []netlink.Addr
	for _, block := range p.blocks {
		addrs = append(addrs, address(hostPrefix(tunnelAddress(block))))
	}
	peers, withoutKey := p.wireGuardPeers(port, n.cfg.ClusterCIDRs, device.Peers)
	if len(withoutKey) > 0 {
		n.encryption.hints = append(n.encryption.hints, fmt.Sprintf("pod traffic is blocked to nodes that have not published a WireGuard key of their own (%s): see `noded status` there", abbreviateNames(withoutKey)))
	}
	if silent := n.encryption.nodesWithoutSession(p.encryption.nodes, device.Peers, time.Now()); len(silent) > 0 {
		n.encryption.hints = append(n.encryption.hints, fmt.Sprintf("pod traffic is blocked to nodes that do not answer WireGuard handshakes (%s): check that they are up and that UDP port %d is open", abbreviateNames(silent), port))
	}
	return errors.Join(onlyAddresses(link, addrs), n.syncKey(ctx, link, device), device.SetPeers(peers))
}

// movesToVXLAN reports whether the plan moves a route from the WireGuard device to VXLAN.
func movesToVXLAN(p plan) bool {
	device := indexes{}.of(wireGuardName)
	if device < 0 || len(p.tunnel) == 0 {
		return false
	}
	current, _, err := listOwnedRoutes()
	return err != nil || slices.ContainsFunc(current, func(have netlink.Route) bool {
		dst, _ := prefixOf(have.Dst)
		return have.LinkIndex == device && slices.ContainsFunc(p.routes, func(want route) bool { return want.dst == dst && want.link == tunnelName })
	})
}

// forgetPathMTUs clears the kernel's cached path MTUs to VXLAN peers. A masqueraded connection that predates encryption
// makes this host record the pods' lowered MTU for the other node's IP. WireGuard fragments its packets to fit, but VXLAN
// would lose full-size ones. Errors are ignored, because most peers have no entry and entries expire in ten minutes.
func forgetPathMTUs(peers []tunnelPeer) {
	for _, p := range peers {
		if p.remote.Is4() { // IPv4 entries can only be cleared all at once.
			_ = os.WriteFile("/proc/sys/net/ipv4/route/flush", []byte("1"), 0o200)
			return
		}
		_ = netlink.RouteDel(&netlink.Route{Dst: ipNet(hostPrefix(p.remote)), Flags: unix.RTM_F_CLONED})
	}
}

func ensureWireGuardLink(mtu int) (netlink.Link, error) {
	link, err := netlink.LinkByName(wireGuardName)
	if errors.As(err, &netlink.LinkNotFoundError{}) {
		attrs := netlink.NewLinkAttrs()
		attrs.Name, attrs.MTU = wireGuardName, mtu
		if err = netlink.LinkAdd(&netlink.Wireguard{LinkAttrs: attrs}); errors.Is(err, unix.EOPNOTSUPP) {
			return nil, errNoWireGuard
		} else if err == nil {
			link, err = netlink.LinkByName(wireGuardName)
		}
	}
	if err == nil && link.Attrs().MTU != mtu {
		err = netlink.LinkSetMTU(link, mtu)
	}
	if err != nil {
		return nil, fmt.Errorf("set up the WireGuard device %s: %w", wireGuardName, err)
	}
	return link, nil
}

// nodesWithoutSession returns the names of the nodes that have been peers without a session for handshakeTimeout.
func (s *encryptionState) nodesWithoutSession(nodes map[string]node, peers map[wireguard.PublicKey]wireguard.Peer, now time.Time) (names []string) {
	previous := s.noSessionSince
	s.noSessionSince = map[string]time.Time{}
	for name, o := range nodes {
		if o.publicKey.IsZero() || now.Sub(peers[o.publicKey].LastHandshake) < sessionLifetime {
			continue
		}
		since, ok := previous[name]
		if !ok {
			since = now
		}
		if s.noSessionSince[name] = since; now.Sub(since) >= handshakeTimeout {
			names = append(names, name)
		}
	}
	return names
}
