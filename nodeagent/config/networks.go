package config

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/networks"
)

// Networks are the ranges that the file has in place of the cluster's; usually none.
func (c Config) Networks() networks.Networks {
	n, _ := networks.Parse(c.ClusterCIDR, c.ServiceCIDR) // checked when the file was read
	return n
}

// PodCIDRs is PodCIDR.
func (c Config) PodCIDRs() networks.Ranges {
	r, _ := networks.ParseRanges(c.PodCIDR) // checked when the file was read
	return r
}

// NodeIPs is NodeIP, by family.
func (c Config) NodeIPs() (map[networks.Family]netip.Addr, error) {
	out := map[networks.Family]netip.Addr{}
	if c.NodeIP == "" {
		return out, nil
	}
	for word := range strings.SplitSeq(c.NodeIP, ",") {
		a, err := netip.ParseAddr(strings.TrimSpace(word))
		if err != nil || a.Zone() != "" {
			return nil, fmt.Errorf("%q is not an IP address", word)
		}
		f := networks.FamilyOf(a)
		if out[f].IsValid() {
			return nil, fmt.Errorf("%q has two addresses of %s: give one of each family at most", c.NodeIP, f)
		}
		out[f] = a.Unmap()
	}
	return out, nil
}

// DNSAddress is where noded answers the cluster's names, with these networks. Invalid: clusterDNS names others, or
// there is no room for it.
func (c Config) DNSAddress(n networks.Networks) netip.Addr {
	if len(c.ClusterDNS) > 0 {
		return netip.Addr{}
	}
	return networks.DNS(n.Services[0])
}

func (c Config) validateNetworks(bad func(key, format string, args ...any)) {
	if _, err := c.NodeIPs(); err != nil {
		bad("nodeIP", "%w", err)
	}
	for _, r := range []struct{ key, v string }{{"clusterCIDR", c.ClusterCIDR}, {"serviceCIDR", c.ServiceCIDR}, {"podCIDR", c.PodCIDR}} {
		if _, err := networks.ParseRanges(r.v); err != nil {
			bad(r.key, "%w", err)
		}
	}
	if own := c.Networks(); len(own.Services) > 0 && len(c.ClusterDNS) == 0 && !c.DNSAddress(own).IsValid() {
		bad("serviceCIDR", noTenth, own.Services[0])
	}
}

const noTenth = "%s has no tenth address, on which noded answers the cluster's names: name other servers in clusterDNS"

// Against tells what the file says that has no effect in a cluster with these networks, or contradicts them.
func (c Config) Against(cluster networks.Networks) (doubts []error) {
	doubt := func(format string, args ...any) { doubts = append(doubts, fmt.Errorf(format, args...)) }
	own := c.Networks()
	for _, p := range slices.Concat(own.All(), c.PodCIDRs()) {
		if f := networks.FamilyOf(p.Addr()); !cluster.Has(f) {
			doubt("%s is of %s, which the cluster does not have: take it out, or run `controld networks add %s` on a peer", p, f, strings.ToLower(string(f)))
		}
	}
	n := cluster.With(own)
	if len(c.ClusterDNS) == 0 && !c.DNSAddress(n).IsValid() {
		doubt("the cluster's service CIDR "+noTenth, n.Services[0])
	}
	for i, p := range cluster.Services {
		if !n.Services[i].Overlaps(p) {
			doubt("serviceCIDR: the cluster's Services are in %s, not in %s: take the key out", p, n.Services[i])
		}
	}
	return doubts
}
