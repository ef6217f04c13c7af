package noded

import (
	"path/filepath"
	"syscall"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tripod-cluster/tripod/internal/sockets"
	"github.com/tripod-cluster/tripod/networks"
	"github.com/tripod-cluster/tripod/nodeagent/clusterdns"
	"github.com/tripod-cluster/tripod/nodeagent/config"
	"github.com/tripod-cluster/tripod/noded/internal/feature"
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

func dnsFeature(dns *clusterdns.Server) feature.Feature {
	if dns == nil {
		return feature.Feature{}
	}
	return feature.Of(feature.Task{Name: "cluster DNS", Run: dns.Run})
}

// podResolvers returns the name servers that pods get.
func podResolvers(cfg config.Config, cidrs networks.Networks) []string {
	if own := cfg.DNSAddress(cidrs); own.IsValid() {
		return []string{own.String()}
	}
	return cfg.ClusterDNS
}
