package daemon

import (
	"net/netip"
	"path/filepath"
	"syscall"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tripod-cluster/tripod/api/networks"
	"github.com/tripod-cluster/tripod/api/sitedns"
	"github.com/tripod-cluster/tripod/api/sitedns/upstreams"
	"github.com/tripod-cluster/tripod/internal/host/resolvconf"
	"github.com/tripod-cluster/tripod/internal/sockets"
	"github.com/tripod-cluster/tripod/nodeagent/clusterdns"
	"github.com/tripod-cluster/tripod/nodeagent/config"
	"github.com/tripod-cluster/tripod/nodeagent/feature"
)

// newDNSServer creates the node's cluster DNS server. It returns nil if the configuration names other servers.
func newDNSServer(n *feature.Node, cidrs networks.Networks, reg prometheus.Registerer) (*clusterdns.Server, error) {
	cfg := n.Config()
	at := cfg.DNSAddress(cidrs)
	if !at.IsValid() {
		sockets.Inherited("") // releases the sockets kept from the previous run
		return nil, nil
	}
	prefix := "dns-" + at.String() + "-"
	return clusterdns.New(clusterdns.Config{
		Addr: at, Domain: cfg.ClusterDomain, Ranges: cidrs.All(),
		StateFile: filepath.Join(cfg.StateDir, "dns.json"), Logger: n.Log, Registerer: reg,
		Inherited: sockets.Inherited(prefix), Keep: func(name string, s syscall.Conn) {
			if err := sockets.Keep(prefix+name, s); err != nil {
				n.Log.Warn("cannot store the DNS sockets in systemd; DNS queries will be refused while noded restarts", "err", err)
			}
		},
	})
}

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
