package diagnosis

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/features/diagnostics/doctor"
	"github.com/tripod-cluster/tripod/features/diagnostics/doctor/hostprobe"
	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

const doctorQuorumTimeout = 2 * time.Second

// Doctor connects `controld doctor` to a running peer.
type Doctor struct {
	*feature.Peer
	Status  func(context.Context) peer.Status
	Catalog func() (*supply.Catalog, error)
}

// Feature serves the operator and the other peers.
func (d Doctor) Feature() feature.Feature {
	return feature.Feature{Details: d.podNotes, Routes: []hostapi.Handler{
		hostapi.Handle(doctor.InspectPeerRoute, func(ctx context.Context, _ hostapi.None) (doctor.Inspection, error) {
			return d.inspect(ctx), nil
		}),
		hostapi.Handle(doctor.RunRoute, d.run),
	}}
}

// podNotes adds the pods that do not run yet to the status. They do not change its exit code.
func (d Doctor) podNotes(context.Context, *peer.Status) []health.Warning {
	_, _, pods, err := d.API.CachedNodesAndPods()
	if err != nil || d.Identity.Alone { // The status says that this peer does not serve, or runs a test restore.
		return nil
	}
	return append(StuckPodNotes(pods, time.Now()), startingPodsNote(pods, time.Now())...)
}

func (d Doctor) run(ctx context.Context, options doctor.Options) (doctor.Report, error) {
	if d.Identity.Alone {
		return doctor.Report{}, errors.New("this peer runs a test restore, and must not probe the original cluster: use `controld status` here")
	}
	return Coordinator{
		Hosts: d.ListHosts, Target: d.Hosts.Target, InspectSelf: d.inspect, API: d.syncedAPI(), Catalog: d.Catalog,
		HasQuorum: func(ctx context.Context) bool {
			ctx, cancel := context.WithTimeout(ctx, doctorQuorumTimeout)
			defer cancel()
			return d.Sync.WaitUntilCurrent(ctx) == nil
		},
	}.Run(ctx, options)
}

func (d Doctor) inspect(ctx context.Context) doctor.Inspection {
	started := time.Now()
	vip := make(chan *doctor.VIPProbe, 1)
	go func() { vip <- hostprobe.VirtualIP(ctx, d.Identity.Cluster.VIP, d.Config.APIPort) }()
	results := health.Run(
		func() []health.Result {
			return health.CheckStatus.FromWarnings(slices.DeleteFunc(d.Status(ctx).Health, isLeftToOthers))
		},
		func() []health.Result {
			return hostprobe.Disks(d.Identity.Name, health.PeerMaxFsync, d.Config.StateDir)
		},
		func() []health.Result { return hostprobe.Links(d.Identity.Name) },
		func() []health.Result { return d.syncedAPI().CheckExtensions(ctx) },
	)
	probe := <-vip
	return doctor.Inspection{Started: started, Finished: time.Now(), Results: results, VIP: probe}
}

// isLeftToOthers also selects relayed warnings and the problems of storage pools, of which each node has a more recent view,
// and those of tenants, which are no fault of a host.
func isLeftToOthers(w health.Warning) bool {
	return isClusterAdvice(w) || w.Relayed || w.Code == health.StoragePoolFailing || w.IsTenant()
}

// isClusterAdvice selects the notes that explain no fault of a host, such as a missing recovery key.
func isClusterAdvice(w health.Warning) bool { return w.Severity == health.SeverityInfo && w.Host == "" }

// syncedAPI returns nil until the API server has filled its caches.
func (d Doctor) syncedAPI() *API {
	client, err := d.API.Client()
	if err != nil {
		return nil
	}
	caches := d.API.Informers()
	if !caches.Core().V1().Pods().Informer().HasSynced() || !caches.Core().V1().Services().Informer().HasSynced() ||
		!caches.Discovery().V1().EndpointSlices().Informer().HasSynced() || !caches.Networking().V1().NetworkPolicies().Informer().HasSynced() {
		return nil
	}
	return &API{Peer: d.Identity.Name, Client: client, Informers: caches}
}
