package noded

import (
	"context"
	"log/slog"
	"net/http"
	"net/netip"
	"path/filepath"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/internal/diagnostics/doctor"
	"github.com/tripod-cluster/tripod/internal/diagnostics/doctor/hostprobe"
	"github.com/tripod-cluster/tripod/internal/diagnostics/health"
	"github.com/tripod-cluster/tripod/nodeagent/peers"
	"github.com/tripod-cluster/tripod/noded/internal/diagnostics/nodeprobe"
)

// newProber creates the prober for `controld doctor`. resolvers are the name servers that pods get.
func (d *daemon) newProber(resolvers []string) *nodeprobe.Prober {
	return nodeprobe.New(nodeprobe.Config{
		Node: d.node.Name, Network: d.podNetwork, PodCIDRs: d.networks.Active.Pods, Inspect: d.inspectForDoctor,
		HasIsolatedPods: func() bool { return d.policy.enforcer.Status().Pods > 0 },
		APIService:      d.apiServiceAddress, Resolvers: resolvers, Domain: d.cfg.ClusterDomain,
		Pools: d.storage.pools, Images: d.agent.ImageService(), Registry: d.registryTransport, Log: d.node.Log,
	})
}

func (d *daemon) inspectForDoctor(ctx context.Context) doctor.Inspection {
	started, cfg := time.Now(), d.config()
	dirs := []string{cfg.StateDir, "/var/log"}
	for _, snapshotterDir := range d.agent.ImageDirs() {
		dirs = append(dirs, filepath.Dir(snapshotterDir))
	}
	results := health.Run(
		func() []health.Result { return health.CheckStatus.FromWarnings(d.fullStatus(ctx).Health) },
		func() []health.Result { return hostprobe.Disks(d.node.Name, health.NodeMaxFsync, dirs...) },
		func() []health.Result { return hostprobe.Links(d.node.Name) },
		func() []health.Result {
			return nodeprobe.UpstreamDNS(ctx, d.node.Name, "/etc/resolv.conf", cfg.DNSAddress(d.networks.Active))
		},
	)
	return doctor.Inspection{Started: started, Finished: time.Now(), Results: results, Announced: d.l2Announcer.Addresses()}
}

// apiServiceAddress returns the address of the Service `kubernetes`, or an invalid one if the node does not know it.
func (d *daemon) apiServiceAddress() netip.AddrPort {
	service, err := d.serviceInformers.Core().V1().Services().Lister().Services(metav1.NamespaceDefault).Get("kubernetes")
	if err != nil || len(service.Spec.Ports) == 0 {
		return netip.AddrPort{}
	}
	address, _ := netip.ParseAddr(service.Spec.ClusterIP)
	return netip.AddrPortFrom(address, uint16(service.Spec.Ports[0].Port))
}

// registryTransport returns a transport that does not fail over to another peer.
func (d *daemon) registryTransport(peer string) (http.RoundTripper, func(), error) {
	set, err := peers.New(peer)
	if err != nil {
		return nil, nil, err
	}
	client := peers.NewClient(peers.ClientConfig{Set: set, Roots: d.certs.CAs.Roots, Certificate: d.certs.Client.Certificate, Logger: slog.New(slog.DiscardHandler)})
	return client, client.CloseConnections, nil
}
