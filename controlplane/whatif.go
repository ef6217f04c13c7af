package controlplane

import (
	"context"
	"fmt"
	"time"

	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/internal/host/hostport"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/whatif"
	"github.com/tripod-cluster/tripod/internal/whatif/report"
)

// The routes on which the leader answers `controld whatif` and `controld status` for the other peers.
var (
	leaderWhatifRoute         = hostapi.Define[report.Query, report.Report](hostapi.Spec{Path: "/tripod/v1/whatif", Listener: hostapi.PeerAPI, Caller: hostapi.Authorized})
	leaderWhatifWarningsRoute = hostapi.Define[hostapi.None, report.Warnings](hostapi.Spec{Path: "/tripod/v1/whatif-warnings", Listener: hostapi.PeerAPI, Caller: hostapi.Authorized})
)

const (
	whatifTimeout = 50 * time.Second
	// whatifWarningsWait is how long `controld status` waits for new warnings before it gets the previous ones.
	whatifWarningsWait = 2 * time.Second
)

func (p *Peer) whatifRoutes() []hostapi.Handler {
	return []hostapi.Handler{
		hostapi.Handle(report.Route, onLeader(p, leaderWhatifRoute, whatifTimeout, p.localWhatif)),
		hostapi.Handle(report.WarningsRoute, onLeader(p, leaderWhatifWarningsRoute, whatifTimeout, p.localWhatifWarnings)),
		hostapi.Handle(leaderWhatifRoute, p.localWhatif),
		hostapi.Handle(leaderWhatifWarningsRoute, p.localWhatifWarnings),
	}
}

func (p *Peer) localWhatif(ctx context.Context, q report.Query) (report.Report, error) {
	scenario := report.Failure
	if q.Drain {
		scenario = report.Drain
	}
	return p.whatif.Report(ctx, scenario, q.Host, q.After)
}

func (p *Peer) localWhatifWarnings(ctx context.Context, _ hostapi.None) (report.Warnings, error) {
	ctx, cancel := context.WithTimeout(ctx, whatifWarningsWait)
	defer cancel()
	return p.whatif.FailureWarnings(ctx)
}

// loadWhatifCluster returns the current state for a prediction. It works only on the leader.
func (p *Peer) loadWhatifCluster(ctx context.Context) (cluster whatif.Cluster, err error) {
	if cluster.Simulation, err = p.simulate(); err != nil {
		return cluster, err
	}
	cluster.NodeGracePeriod = time.Duration(p.cfg.NodeMonitorGracePeriod)
	for _, s := range p.node.Status(ctx).Peers {
		cluster.Peers = append(cluster.Peers, whatif.Peer{
			ID: s.Member.ID.String(), Name: s.Member.Name, Address: hostport.Host(s.Member.PeerAddr), Voter: s.Member.Voter, Up: s.Reachable && s.Behind == "" && !s.DiskFull,
		})
	}
	status, err := p.fencing.Status()
	if err != nil {
		return cluster, fmt.Errorf("read the state of fencing: %w", err)
	}
	cluster.Fencing = whatif.Fencing{Enabled: status.Enabled, Paused: status.Paused, LeaseSeconds: status.LeaseSeconds, Fenceable: p.fencing.Fenceable(), Witnesses: map[string][]string{}}
	for _, node := range status.Nodes {
		if node.State == peer.FencingArmed || node.State == peer.FencingReleasing {
			cluster.Fencing.Witnesses[node.Name] = node.Witnesses
		}
	}
	return cluster, nil
}
