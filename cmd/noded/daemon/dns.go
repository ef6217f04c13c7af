package daemon

import (
	"net/netip"

	"github.com/tripod-cluster/tripod/api/networks"
	"github.com/tripod-cluster/tripod/api/sitedns"
	"github.com/tripod-cluster/tripod/api/sitedns/upstreams"
	"github.com/tripod-cluster/tripod/internal/host/resolvconf"
	"github.com/tripod-cluster/tripod/nodeagent/config"
)

// dnsUpstreams returns the servers that cluster DNS forwards to, or those of the host if noded does not provide it.
func (d *daemon) dnsUpstreams() []upstreams.Group {
	if d.dns != nil {
		return d.dns.Upstreams()
	}
	host, _ := resolvconf.Host("").Read() // An unreadable file gives pods no servers either.
	return upstreams.Select(sitedns.Settings{}, host, netip.Addr{})
}

// podResolvers returns the name servers that pods get.
func podResolvers(cfg config.Config, cidrs networks.Networks) []string {
	if own := cfg.DNSAddress(cidrs); own.IsValid() {
		return []string{own.String()}
	}
	return cfg.ClusterDNS
}
