// Package peer answers `controld whatif` from the state of the running cluster.
package peer

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/api/security/podsecurity"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	cephpeer "github.com/tripod-cluster/tripod/features/ceph/peer"
	"github.com/tripod-cluster/tripod/features/fencing/fencingapi"
	fencingpeer "github.com/tripod-cluster/tripod/features/fencing/peer"
	"github.com/tripod-cluster/tripod/features/whatif"
	"github.com/tripod-cluster/tripod/features/whatif/report"
	"github.com/tripod-cluster/tripod/internal/host/hostport"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/scheduling/simulation"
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

// Predictor gives the cluster's state to the prediction service, and forwards questions to the leader.
type Predictor struct {
	*feature.Peer
	// Local works only on the leader.
	Local *whatif.Service

	scheduler func() (*simulation.Simulation, error)
	fencing   *fencingpeer.Manager
	ceph      *cephpeer.Manager
}

// New returns a Predictor. scheduler returns a simulation of the leader's scheduler.
func New(local *feature.Peer, scheduler func() (*simulation.Simulation, error), fencer *fencingpeer.Manager, storage *cephpeer.Manager) *Predictor {
	p := &Predictor{Peer: local, scheduler: scheduler, fencing: fencer, ceph: storage}
	p.Local = whatif.NewService(p.loadWhatifCluster)
	return p
}

// Feature serves the operator and the other peers.
func (p *Predictor) Feature() feature.Feature {
	return feature.Feature{Routes: []hostapi.Handler{
		hostapi.Handle(report.Route, p.Report),
		hostapi.Handle(report.WarningsRoute, p.Warnings),
		hostapi.Handle(leaderWhatifRoute, p.localWhatif),
		hostapi.Handle(leaderWhatifWarningsRoute, p.localWhatifWarnings),
	}}
}

// Report returns the leader's prediction for a failure or a drain.
func (p *Predictor) Report(ctx context.Context, q report.Query) (report.Report, error) {
	return feature.OnLeader(p.Peer, leaderWhatifRoute, whatifTimeout, p.localWhatif)(ctx, q)
}

// Warnings returns the leader's warnings about the failure of a single host.
func (p *Predictor) Warnings(ctx context.Context, q hostapi.None) (report.Warnings, error) {
	return feature.OnLeader(p.Peer, leaderWhatifWarningsRoute, whatifTimeout, p.localWhatifWarnings)(ctx, q)
}

func (p *Predictor) localWhatif(ctx context.Context, q report.Query) (report.Report, error) {
	scenario := report.Failure
	if q.Drain {
		scenario = report.Drain
	}
	page, err := p.Local.Report(ctx, scenario, q.Host, q.After)
	if err != nil {
		return page, err
	}
	// Ceph is asked here and not in the simulation, which also runs for every status.
	names := make([]string, len(page.Hosts))
	for i, host := range page.Hosts {
		names[i] = host.Name
	}
	for name, refusal := range p.ceph.Refusals(ctx, names) {
		page.Hosts[slices.Index(names, name)].CephProblem = refusal.Error()
	}
	return page, nil
}

func (p *Predictor) localWhatifWarnings(ctx context.Context, _ hostapi.None) (report.Warnings, error) {
	ctx, cancel := context.WithTimeout(ctx, whatifWarningsWait)
	defer cancel()
	return p.Local.FailureWarnings(ctx)
}

// loadWhatifCluster returns the current state for a prediction. It works only on the leader.
func (p *Predictor) loadWhatifCluster(ctx context.Context) (cluster whatif.Cluster, err error) {
	if cluster.Simulation, err = p.Simulate(); err != nil {
		return cluster, err
	}
	cluster.NodeGracePeriod = time.Duration(p.Config.NodeMonitorGracePeriod)
	for _, s := range p.Raft.Status(ctx).Peers {
		cluster.Peers = append(cluster.Peers, whatif.Peer{
			ID: s.Member.ID.String(), Name: s.Member.Name, Address: hostport.Host(s.Member.PeerAddr), Voter: s.Member.Voter, Up: s.Reachable && s.Behind == "" && !s.DiskFull,
		})
	}
	status, err := p.fencing.Status()
	if err != nil {
		return cluster, fmt.Errorf("read the state of fencing: %w", err)
	}
	cluster.Fencing = whatif.Fencing{
		Enabled: status.Enabled, Paused: status.Paused, LeaseSeconds: status.LeaseSeconds,
		Fenceable: p.fencing.Fenceable(), Exempt: p.fencing.ExemptPods(), Witnesses: map[string][]string{},
	}
	for _, node := range status.Nodes {
		if node.State == fencingapi.FencingArmed || node.State == fencingapi.FencingReleasing {
			cluster.Fencing.Witnesses[node.Name] = node.Witnesses
		}
	}
	return cluster, nil
}

// Simulate returns the leader's simulation of the cluster, with this peer's Pod Security settings.
func (p *Predictor) Simulate() (*simulation.Simulation, error) {
	sim, err := p.scheduler()
	if err != nil || slices.Contains(p.Config.DisableAdmissionPlugins, podsecurity.Plugin) {
		return sim, err
	}
	config, err := podsecurity.Load(p.Config.AdmissionConfig, p.Security().Profile)
	if err != nil { // The file may have been edited since the start. That must not stop the autoscaler.
		p.Log.Debug("cannot read the operator's Pod Security settings; simulating those of the profile", "err", err)
	}
	enforcement, err := podsecurity.ReadEnforcement(p.Store)
	if err != nil {
		return nil, err
	}
	if !config.Overridden && !enforcement.IsOn() {
		config.PodSecurity.Defaults.Enforce = ""
	}
	checker := podsecurity.NewChecker(config.PodSecurity, sim.Initial().Namespaces)
	sim.SetPodSecurity(checker.Rejection)
	return sim, nil
}
