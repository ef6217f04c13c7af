// Package node is a node's part of `controld doctor` and of the support bundle.
package node

import (
	"context"
	"net/netip"
	"path/filepath"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	corelisters "k8s.io/client-go/listers/core/v1"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/networks"
	"github.com/tripod-cluster/tripod/api/sitedns/upstreams"
	"github.com/tripod-cluster/tripod/features/diagnostics/doctor"
	"github.com/tripod-cluster/tripod/features/diagnostics/doctor/hostprobe"
	"github.com/tripod-cluster/tripod/features/diagnostics/hostdiagnostics"
	"github.com/tripod-cluster/tripod/features/diagnostics/node/nodeprobe"
	"github.com/tripod-cluster/tripod/nodeagent"
	"github.com/tripod-cluster/tripod/nodeagent/feature"
)

// Doctor inspects and probes the node when a peer asks for it.
type Doctor struct {
	Node      *feature.Node
	CIDRs     networks.Networks
	Agent     *nodeagent.Agent
	Services  corelisters.ServiceLister
	Warnings  func(context.Context) []health.Warning // runs all of the node's health checks
	Upstreams func() []upstreams.Group               // the DNS servers for names outside the cluster
	Announced func() []netip.Addr                    // the LoadBalancer IPs that this node holds
}

// NewProber completes probes with what the Doctor knows.
func (d Doctor) NewProber(probes nodeprobe.Config) *nodeprobe.Prober {
	probes.Node, probes.Log, probes.Domain = d.Node.Name, d.Node.Log, d.Node.Config().ClusterDomain
	probes.PodCIDRs, probes.Images = d.CIDRs.Pods, d.Agent.ImageService()
	probes.Inspect, probes.APIService = d.inspect, d.apiServiceAddress
	return nodeprobe.New(probes)
}

// Feature returns the task and the routes of the diagnostics.
func Feature(prober *nodeprobe.Prober) feature.Feature {
	return feature.Feature{
		Tasks:  []feature.Task{feature.Forever("doctor probes", prober.Run)},
		Routes: append(prober.Routes(), hostdiagnostics.NewHandler(hostdiagnostics.NodeRoute)),
	}
}

func (d Doctor) inspect(ctx context.Context) doctor.Inspection {
	started, cfg := time.Now(), d.Node.Config()
	dirs := []string{cfg.StateDir, "/var/log"}
	for _, snapshotterDir := range d.Agent.ImageDirs() {
		dirs = append(dirs, filepath.Dir(snapshotterDir))
	}
	results := health.Run(
		func() []health.Result { return health.CheckStatus.FromWarnings(d.Warnings(ctx)) },
		func() []health.Result { return hostprobe.Disks(d.Node.Name, health.NodeMaxFsync, dirs...) },
		func() []health.Result { return hostprobe.Links(d.Node.Name) },
		func() []health.Result { return nodeprobe.UpstreamDNS(ctx, d.Node.Name, d.Upstreams()) },
	)
	return doctor.Inspection{Started: started, Finished: time.Now(), Results: results, Announced: d.Announced()}
}

// apiServiceAddress returns the address of the Service `kubernetes`, or an invalid one if the node does not know it.
func (d Doctor) apiServiceAddress() netip.AddrPort {
	service, err := d.Services.Services(metav1.NamespaceDefault).Get("kubernetes")
	if err != nil || len(service.Spec.Ports) == 0 {
		return netip.AddrPort{}
	}
	address, _ := netip.ParseAddr(service.Spec.ClusterIP)
	return netip.AddrPortFrom(address, uint16(service.Spec.Ports[0].Port))
}
