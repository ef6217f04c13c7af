package peer

import (
	"context"
	"fmt"
	"net"
	"net/netip"

	"github.com/tripod-cluster/tripod/api/networks"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// Cluster holds the network settings that all peers share. `controld init` sets them, and each joining peer receives
// them.
type Cluster struct {
	// ServiceCIDR and ClusterCIDR hold one CIDR per IP family, separated by a comma.
	ServiceCIDR   string `json:"serviceCIDR"`
	ClusterCIDR   string `json:"clusterCIDR"`
	NodePortRange string `json:"nodePortRange"`
	VIP           string `json:"vip,omitempty"`
}

// DefaultCluster returns the defaults of `controld init` on an IPv4 host.
func DefaultCluster() Cluster {
	return Cluster{NodePortRange: "30000-32767"}.WithNetworks(networks.Default(networks.IPv4))
}

// Networks parses and validates the pod and Service CIDRs.
func (c Cluster) Networks() (networks.Networks, error) {
	n, err := networks.Parse(c.ClusterCIDR, c.ServiceCIDR)
	if err != nil {
		return n, err
	}
	return n, n.CheckComplete()
}

// WithNetworks returns a copy of c with the CIDRs n.
func (c Cluster) WithNetworks(n networks.Networks) Cluster {
	c.ClusterCIDR, c.ServiceCIDR = n.Pods.String(), n.Services.String()
	return c
}

// WithAddedFamily returns c with the CIDRs of o if those add an IP family to c's. Otherwise it returns c unchanged.
func (c Cluster) WithAddedFamily(o Cluster) Cluster {
	own, err := c.Networks()
	if n, oerr := o.Networks(); err == nil && oerr == nil && n.Extends(own) {
		return c.WithNetworks(n)
	}
	return c
}

// WithGrownNetworks returns c with the IP family and the larger pod networks that o has in addition.
func (c Cluster) WithGrownNetworks(o Cluster) Cluster {
	own, err := c.Networks()
	other, otherErr := o.Networks()
	if union := own.Union(other); err == nil && otherErr == nil && !union.Equal(own) {
		return c.WithNetworks(union)
	}
	return c
}

// Validate checks a cluster against the address of one of its peers.
func (c Cluster) Validate(peer netip.Addr) error {
	n, err := c.Networks()
	if err != nil {
		return err
	}
	var low, high int
	if n, err := fmt.Sscanf(c.NodePortRange, "%d-%d", &low, &high); n != 2 || err != nil || low < 1 || high > 65535 || low > high {
		return fmt.Errorf("node ports: %q is not a range of ports such as 30000-32767", c.NodePortRange)
	}
	if networks.FamilyOf(peer) != n.First() {
		return fmt.Errorf("the peers of this cluster communicate over %s, but %s belongs to another IP family: choose an address with --advertise", n.First(), peer)
	}
	addrs := map[string]netip.Addr{"address of this peer": peer}
	if c.VIP != "" {
		v, err := netip.ParseAddr(c.VIP)
		if err != nil {
			return fmt.Errorf("vip: %w", err)
		}
		if v == peer {
			return fmt.Errorf("vip: %s is this host's own address; it must be a free address of the same network", v)
		}
		addrs["vip"] = v
	}
	for what, a := range addrs {
		if n.Services.Contains(a) || n.Pods.Contains(a) {
			return fmt.Errorf("the %s, %s, lies inside the service or cluster CIDR; choose others with --service-cidr and --cluster-cidr", what, a)
		}
	}
	return nil
}

// FirstServiceIP is the address of the `kubernetes` Service.
func (c Cluster) FirstServiceIP() (net.IP, error) {
	n, err := c.Networks()
	if err != nil {
		return nil, err
	}
	return net.IP(n.Services[0].Addr().Next().AsSlice()), nil
}

// NetworksStatus is what `controld networks -o json` prints.
type NetworksStatus struct {
	Networks networks.Networks `json:"networks"`
	// Waiting lists the peers that do not serve these CIDRs yet, as "peer NAME", and the nodes that lack a pod CIDR, as
	// "node NAME".
	Waiting []string       `json:"waiting,omitempty"`
	Nodes   []NodeNetworks `json:"nodes"`
}

// NodeNetworks holds a node's addresses and its pod CIDRs (Blocks).
type NodeNetworks struct {
	Name      string   `json:"name"`
	Addresses []string `json:"addresses"`
	Blocks    []string `json:"blocks"`
}

// FamilyRequest requests a second IP family. Omitted CIDRs get the defaults.
type FamilyRequest struct {
	Family networks.Family   `json:"family"`
	Ranges networks.Networks `json:"ranges"`
}

// Networks returns the cluster's CIDRs and the hosts that have not applied them yet.
func (a *Admin) Networks(ctx context.Context) (s NetworksStatus, err error) {
	return hostapi.Call(ctx, a, NetworksRoute, hostapi.None{})
}

// AddFamily adds a second IP family to the cluster. Peers and nodes then apply it automatically.
func (a *Admin) AddFamily(ctx context.Context, r FamilyRequest) error {
	return hostapi.Do(ctx, a, AddFamilyRoute, r)
}

// ExpandRequest requests larger pod networks. An omitted IP family keeps its network.
type ExpandRequest struct {
	Pods networks.Ranges `json:"pods"`
}

// ExpandPodNetwork replaces pod networks with larger ones that contain them. Peers and nodes then apply them automatically.
func (a *Admin) ExpandPodNetwork(ctx context.Context, r ExpandRequest) error {
	return hostapi.Do(ctx, a, ExpandPodNetworkRoute, r)
}
