package network

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"

	v1 "k8s.io/api/core/v1"
	coreinformers "k8s.io/client-go/informers/core/v1"

	"github.com/tripod-cluster/tripod/dataplane/netrules"
)

// Mode selects between the built-in pod network and a third-party CNI.
type Mode string

// The modes.
const (
	ModeAuto Mode = "auto" // built in, unless the operator has a CNI configuration of their own
	ModeNone Mode = "none" // always a third-party CNI
)

// Config configures a Network. Zero values take the stated defaults.
type Config struct {
	NodeName  string
	NodeIPs   []netip.Addr // addresses of this host, at most one per IP family, the primary first
	Mode      Mode         // default auto
	VXLAN     VXLANMode    // default auto
	VXLANPort int          // UDP, default 8472; the same on every node
	MTU       int          // pod MTU; the default derives from the interface with the node's address

	// Each list has at most one CIDR per IP family, the primary family first.
	PodCIDRs     []netip.Prefix // defaults to Node.spec.podCIDRs, per family
	ClusterCIDRs []netip.Prefix // required; determines the pods' IP families, and traffic within is not masqueraded
	ServiceCIDRs []netip.Prefix // required
	DNS          netip.Addr     // where this node serves cluster DNS; invalid if it does not

	// TableOwner protects the nftables tables from other programs. With nil, flushed tables are restored within seconds.
	TableOwner *netrules.Owner
	// CheckSources binds each pod to its own IP and MAC addresses, and accepts VXLAN only from nodes.
	CheckSources bool
	// Encrypt sends traffic for the pods of other nodes only through WireGuard, on the UDP port after VXLANPort.
	Encrypt bool
	// EncryptionRequested reports whether the cluster's current settings ask for encryption, which they do shortly before
	// noded restarts with Encrypt. It is called only if another node requires encryption. Nil means that they do not.
	EncryptionRequested func(ctx context.Context) bool
	// PatchNode applies a JSON merge patch to this node's Node. Encrypt requires it.
	PatchNode func(ctx context.Context, patch []byte) error
	// GetNode reads this node's Node with a quorum. Without it, pods are not restarted when the pod CIDR changes.
	GetNode func(ctx context.Context) (*v1.Node, error)

	APIPort int // API server port, which pods may reach on this host; 0 if unknown

	CNIConfDir string   // default /etc/cni/net.d
	CNIBinDirs []string // default /usr/lib/cni, /opt/cni/bin

	Nodes  coreinformers.NodeInformer
	Logger *slog.Logger

	// RuntimeInfo returns the info of the runtime's verbose CRI status. Without it, the runtime is assumed to search CNIBinDirs.
	RuntimeInfo func(context.Context) (map[string]string, error)
	// OnOutdatedSandboxes is called when SandboxOutdated has become true for some sandbox. It must not block. Optional.
	OnOutdatedSandboxes func()
	// OnTunnelSources receives a map from the IP of each node that is reached through the tunnel to the source address,
	// of the same IP family, that the node uses to reach this node's pods. It may keep the map and must not block.
	// Optional.
	OnTunnelSources func(map[netip.Addr]netip.Addr)

	resultsDir, ipamDir string
}

func (c Config) withDefaults() Config {
	if c.Mode == "" {
		c.Mode = ModeAuto
	}
	if c.VXLAN == "" {
		c.VXLAN = VXLANAuto
	}
	if c.VXLANPort == 0 {
		c.VXLANPort = 8472
	}
	if c.CNIConfDir == "" {
		c.CNIConfDir = "/etc/cni/net.d"
	}
	if len(c.CNIBinDirs) == 0 {
		c.CNIBinDirs = []string{"/usr/lib/cni", standardBinDir}
	}
	if c.resultsDir == "" {
		c.resultsDir = resultsDir
	}
	if c.ipamDir == "" {
		c.ipamDir = ipamDir
	}
	if c.OnOutdatedSandboxes == nil {
		c.OnOutdatedSandboxes = func() {}
	}
	if c.OnTunnelSources == nil {
		c.OnTunnelSources = func(map[netip.Addr]netip.Addr) {}
	}
	if c.Logger == nil {
		c.Logger = slog.Default()
	}
	return c
}

func (c Config) validate() error {
	if c.NodeName == "" || c.Nodes == nil || len(c.NodeIPs) == 0 || len(c.ClusterCIDRs) == 0 || len(c.ServiceCIDRs) == 0 {
		return errors.New("NodeName, Nodes, NodeIPs, ClusterCIDRs and ServiceCIDRs are required")
	}
	if c.Encrypt && c.PatchNode == nil {
		return errors.New("PatchNode is required with Encrypt")
	}
	var ips []netip.Prefix
	for _, a := range c.NodeIPs {
		ips = append(ips, hostPrefix(a))
	}
	if !onePerFamily(ips) {
		return fmt.Errorf("the node's addresses %v must be valid, with at most one per IP family: correct nodeIP in the configuration", c.NodeIPs)
	}
	for _, list := range [][]netip.Prefix{c.PodCIDRs, c.ClusterCIDRs, c.ServiceCIDRs} {
		if !onePerFamily(list) {
			return fmt.Errorf("the CIDRs %v must be valid, with at most one per IP family: correct the configuration", list)
		}
	}
	switch c.Mode {
	case ModeAuto, ModeNone:
	default:
		return fmt.Errorf("mode %q is not known: use auto or none", c.Mode)
	}
	switch c.VXLAN {
	case VXLANAuto, VXLANAlways, VXLANNever:
	default:
		return fmt.Errorf("vxlan %q is not known: use auto, always or never", c.VXLAN)
	}
	return nil
}

// ipv6UnavailableReason returns why pods on this host cannot use IPv6, or "" if they can.
func (c Config) ipv6UnavailableReason() string {
	if _, err := os.Stat(ipv6Conf); err != nil {
		return "this kernel has no IPv6: boot it without ipv6.disable=1"
	}
	if c.MTU > 0 && c.MTU < minMTU[ipv6] {
		return fmt.Sprintf("network.mtu is %d: raise it to %d or more", c.MTU, minMTU[ipv6])
	}
	return ""
}
