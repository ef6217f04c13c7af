package config

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/api/networks"
)

// Networks returns the CIDRs that override the cluster's. Usually there are none.
func (c Config) Networks() networks.Networks {
	n, _ := networks.Parse(c.ClusterCIDR, c.ServiceCIDR) // checked when the file was read
	return n
}

// PodCIDRs returns the parsed PodCIDR.
func (c Config) PodCIDRs() networks.Ranges {
	r, _ := networks.ParseRanges(c.PodCIDR) // checked when the file was read
	return r
}

// NodeIPs returns the parsed NodeIP, by IP family.
func (c Config) NodeIPs() (map[networks.Family]netip.Addr, error) {
	out := map[networks.Family]netip.Addr{}
	if c.NodeIP == "" {
		return out, nil
	}
	for field := range strings.SplitSeq(c.NodeIP, ",") {
		a, err := netip.ParseAddr(strings.TrimSpace(field))
		if err != nil || a.Zone() != "" {
			return nil, fmt.Errorf("%q is not an IP address", field)
		}
		f := networks.FamilyOf(a)
		if out[f].IsValid() {
			return nil, fmt.Errorf("%q has two %s addresses: give at most one per IP family", c.NodeIP, f)
		}
		out[f] = a.Unmap()
	}
	return out, nil
}

// DNSAddress returns the address of noded's cluster DNS server. The address is invalid if clusterDNS names other
// servers or the Service CIDR is too small.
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
		bad("serviceCIDR", noDNSAddressErrorFormat, own.Services[0])
	}
}

const noDNSAddressErrorFormat = "%s has no tenth address, which noded uses for cluster DNS: list other DNS servers in clusterDNS"

// NetworkWarnings returns a warning for each setting that conflicts with the cluster's networks or has no effect with
// them.
func (c Config) NetworkWarnings(cluster networks.Networks) (warnings []error) {
	warn := func(format string, args ...any) { warnings = append(warnings, fmt.Errorf(format, args...)) }
	own := c.Networks()
	for _, p := range slices.Concat(own.All(), c.PodCIDRs()) {
		if f := networks.FamilyOf(p.Addr()); !cluster.Has(f) {
			warn("%s is an %s range, and the cluster does not have that IP family: remove it, or run `controld networks add %s` on a peer", p, f, strings.ToLower(string(f)))
		}
	}
	n := cluster.With(own)
	if len(c.ClusterDNS) == 0 && !c.DNSAddress(n).IsValid() {
		warn("the cluster's service CIDR "+noDNSAddressErrorFormat, n.Services[0])
	}
	for i, p := range cluster.Services {
		if !n.Services[i].Overlaps(p) {
			warn("serviceCIDR: the cluster's Services are in %s, not in %s: remove the key", p, n.Services[i])
		}
	}
	return warnings
}
