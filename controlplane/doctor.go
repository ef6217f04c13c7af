package controlplane

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/controlplane/internal/diagnostics/diagnosis"
	"github.com/tripod-cluster/tripod/internal/diagnostics/doctor"
	"github.com/tripod-cluster/tripod/internal/diagnostics/doctor/hostprobe"
	"github.com/tripod-cluster/tripod/internal/diagnostics/health"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

const doctorQuorumTimeout = 2 * time.Second

func (p *Peer) doctorRoutes() []hostapi.Handler {
	return []hostapi.Handler{
		hostapi.Handle(doctor.InspectPeerRoute, func(ctx context.Context, _ hostapi.None) (doctor.Inspection, error) {
			return p.inspectForDoctor(ctx), nil
		}),
		hostapi.Handle(doctor.RunRoute, p.runDoctor),
	}
}

func (p *Peer) runDoctor(ctx context.Context, options doctor.Options) (doctor.Report, error) {
	if p.id.Alone {
		return doctor.Report{}, errors.New("this peer runs a test restore, and must not probe the original cluster: use `controld status` here")
	}
	return diagnosis.Coordinator{
		Hosts: p.listHosts, Target: p.hostClient().Target, InspectSelf: p.inspectForDoctor, API: p.doctorAPI(), Catalog: p.artifacts.Supply.Catalog,
		HasQuorum: func(ctx context.Context) bool {
			ctx, cancel := context.WithTimeout(ctx, doctorQuorumTimeout)
			defer cancel()
			return p.storeSync.WaitUntilCurrent(ctx) == nil
		},
	}.Run(ctx, options)
}

func (p *Peer) inspectForDoctor(ctx context.Context) doctor.Inspection {
	started := time.Now()
	vip := make(chan *doctor.VIPProbe, 1)
	go func() { vip <- hostprobe.VirtualIP(ctx, p.id.Cluster.VIP, p.cfg.APIPort) }()
	results := health.Run(
		func() []health.Result {
			return health.CheckStatus.FromWarnings(slices.DeleteFunc(p.Status(ctx).Health, isClusterAdvice))
		},
		func() []health.Result { return hostprobe.Disks(p.id.Name, health.PeerMaxFsync, p.cfg.StateDir) },
		func() []health.Result { return hostprobe.Links(p.id.Name) },
		func() []health.Result { return p.doctorAPI().CheckExtensions(ctx) },
	)
	probe := <-vip
	return doctor.Inspection{Started: started, Finished: time.Now(), Results: results, VIP: probe}
}

// isClusterAdvice selects the notes that explain no fault of a host, such as a missing recovery key.
func isClusterAdvice(w health.Warning) bool { return w.Severity == health.SeverityInfo && w.Host == "" }

// doctorAPI returns nil until the API server has filled its caches.
func (p *Peer) doctorAPI() *diagnosis.API {
	client, err := p.api.Client()
	if err != nil {
		return nil
	}
	caches := p.api.Server().Informers()
	if !caches.Core().V1().Pods().Informer().HasSynced() || !caches.Core().V1().Services().Informer().HasSynced() ||
		!caches.Discovery().V1().EndpointSlices().Informer().HasSynced() || !caches.Networking().V1().NetworkPolicies().Informer().HasSynced() {
		return nil
	}
	return &diagnosis.API{Peer: p.id.Name, Client: client, Informers: caches}
}
