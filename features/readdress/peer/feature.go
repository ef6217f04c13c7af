package peer

import (
	"context"
	"errors"
	"time"

	"k8s.io/client-go/dynamic"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/features/readdress/readdressapi"
)

// Feature serves `controld readdress`, and applies address changes to this peer and to the cluster. nextStart returns the
// error with which the next start would fail. answersAt is passed to WatchReplacement, and checkCeph to the Service.
func (s *State) Feature(p *feature.Peer, nextStart func() error, answersAt func(context.Context, string) bool,
	checkCeph func(context.Context, []readdressapi.AddressChange) error,
) feature.Feature {
	client := func() (dynamic.Interface, error) { return clientWithQuorum(p) }
	service := &Service{
		State: s, Raft: p.Raft, Config: p.CurrentConfig, Records: p.Records,
		ListHosts: p.ListHosts, API: client, APINames: p.PKI.APINames, Operations: p.Operations, CheckCeph: checkCeph,
	}
	local := &PeerUpdater{State: s, Raft: p.Raft, Ready: p.Readiness.Ready, CheckNextStart: nextStart, Log: p.Log}
	return feature.Feature{
		Tasks: []feature.Task{
			restartTask("address history", local.Monitor),
			{Name: "replacement check", Run: func(ctx context.Context) error { return s.WatchReplacement(ctx, answersAt) }, Scope: feature.NotInDrill},
			restartTask("address changes", local.Apply),
		},
		LeaderTasks: []feature.LeaderTask{feature.ReadyAtOnce("readdress", func(ctx context.Context) error {
			cluster := &ClusterUpdater{
				State: s, Raft: p.Raft, APIPort: p.Config.APIPort, Records: p.Records,
				Nodes: p.SyncedNodes, API: client, Target: p.Hosts.Target, Log: p.Log,
			}
			return cluster.Run(ctx)
		})},
		Routes:     service.Routes(),
		Operations: feature.Operations{operation.Readdress: service.Unfinished},
		Warnings:   s.Warnings,
		HostWarnings: func() []health.Warning {
			if s.Problem() == "" {
				return nil
			}
			return []health.Warning{health.Newf(health.ReaddressFailing, p.Identity.Name, "peer %s cannot complete the address change: %s", p.Identity.Name, s.Problem())}
		},
	}
}

// ListenersFeature restarts the peer when its address disappears or returns. configured is the configuration before
// FallbackListeners, and usingFallback says whether that changed it.
func ListenersFeature(p *feature.Peer, configured peer.Config, usingFallback bool) feature.Feature {
	return feature.Of(restartTask("listen addresses", func(ctx context.Context) bool {
		changed := AwaitListenerChange(ctx, configured, p.Identity.Address, usingFallback)
		if changed {
			p.Log.Info("this peer's address has disappeared or returned; restarting to open its ports again", "address", p.Identity.Address)
		}
		return changed
	}))
}

// restartTask returns a task that restarts the peer if run returns true.
func restartTask(name string, run func(context.Context) bool) feature.Task {
	return feature.Task{Name: name, Scope: feature.NotInDrill, Run: func(ctx context.Context) error {
		if run(ctx) {
			return feature.ErrRestart
		}
		return nil
	}}
}

// clientWithQuorum checks for a quorum first. A peer that has just lost its address still counts as ready, and its API
// requests would hang.
func clientWithQuorum(p *feature.Peer) (dynamic.Interface, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	if !p.Readiness.Ready() || p.Raft.ReadIndex(ctx) != nil {
		return nil, errors.New("this peer does not serve the Kubernetes API yet")
	}
	return p.API.Dynamic()
}
