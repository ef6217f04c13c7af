// Package upstreams selects and probes the DNS servers to which a node forwards queries. The DNS server, doctor and
// the check of new settings share it.
package upstreams

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/tripod-cluster/tripod/api/sitedns"
	"github.com/tripod-cluster/tripod/internal/host/resolvconf"
)

// Root is the domain of the servers for all names without a stub domain.
const Root = "."

// Group is the servers for one domain.
type Group struct {
	// Domain is in lower case, and ends with a dot.
	Domain  string
	Servers []string // ADDRESS:PORT
	// Source names the file or command with which the operator changes the servers.
	Source string
	// ProbeNames are further names that the servers probably know.
	ProbeNames []string
}

// Select returns the groups that have servers. It omits own, the node's cluster DNS address.
func Select(settings sitedns.Settings, host resolvconf.Config, own netip.Addr) (groups []Group) {
	add := func(g Group, servers []string) {
		for _, server := range servers {
			if address := sitedns.ServerAddress(server); address.IsValid() && address != netip.AddrPortFrom(own, 53) {
				g.Servers = append(g.Servers, address.String())
			}
		}
		if len(g.Servers) > 0 {
			groups = append(groups, g)
		}
	}
	if len(settings.Upstreams) > 0 {
		add(Group{Domain: Root, Source: "`controld dns upstream`", ProbeNames: host.Searches}, settings.Upstreams)
	} else {
		add(Group{Domain: Root, Source: host.Path, ProbeNames: host.Searches}, host.Servers)
	}
	for _, domain := range slices.Sorted(maps.Keys(settings.Stubs)) {
		add(Group{Domain: domain + ".", Source: "`controld dns stub set " + domain + "`"}, settings.Stubs[domain])
	}
	return groups
}
