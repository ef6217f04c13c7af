package peer

import (
	"fmt"
	"net"
	"net/netip"

	"github.com/tripod-cluster/tripod/api/networks"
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
