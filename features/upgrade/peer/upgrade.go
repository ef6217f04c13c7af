package peer

import (
	"context"
	"time"

	"github.com/tripod-cluster/tripod/api/auth/credentials"
	"github.com/tripod-cluster/tripod/api/nodefeed"
	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/peerapi"
	"github.com/tripod-cluster/tripod/api/upkeepapi"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/features/backup/peer/snapshots"
	"github.com/tripod-cluster/tripod/features/supply"
	supplypeer "github.com/tripod-cluster/tripod/features/supply/peer"
	timesyncpeer "github.com/tripod-cluster/tripod/features/timesync/peer"
	"github.com/tripod-cluster/tripod/features/upgrade"
	"github.com/tripod-cluster/tripod/features/upgrade/upkeep"
	whatifpeer "github.com/tripod-cluster/tripod/features/whatif/peer"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// Dependencies are the other features that an upgrade uses.
type Dependencies struct {
	Supply    *supplypeer.Server
	Time      timesyncpeer.Service
	Snapshots *snapshots.Manager
	Predictor *whatifpeer.Predictor
	Ceph      upgrade.Ceph
}

// Server owns this peer's upgrade coordinator.
type Server struct {
	*feature.Peer
	Upgrades *upgrade.Coordinator

	desired *desiredStateProvider
}

// New returns a Server. It starts nothing.
func New(p *feature.Peer, d Dependencies) *Server {
	upgrades := &upgrade.Coordinator{
		Records: p.Records, Supply: d.Supply.Supply, Cluster: upgradeClusterAdapter{Peer: p, snapshots: d.Snapshots},
		Drains: d.Predictor.Local, Ceph: d.Ceph, Settings: siteSettings{p}, Operations: p.Operations, Log: p.Log,
	}
	return &Server{Peer: p, Upgrades: upgrades, desired: &desiredStateProvider{supply: d.Supply, time: d.Time, upgrades: upgrades, raft: p.Raft}}
}

// InstalledVersion returns the version of Tripod that this peer has reported.
func (s *Server) InstalledVersion() string {
	return s.Upgrades.Installed(upgrade.Host{Role: upgrade.Peer, Name: s.Identity.Name})
}

// Feature serves `controld upgrade`, advances the plan on the leader, and gives each host its task.
func (s *Server) Feature() feature.Feature {
	return feature.Feature{
		Tasks: []feature.Task{
			{Name: "desired state", Run: s.SyncDesiredStates, Scope: feature.NotInDrill},
			{Name: "upkeep", Run: s.RelayToLocalAgent, Scope: feature.HostService},
		},
		LeaderTasks: []feature.LeaderTask{feature.ReadyAtOnce("upgrade", s.Operations.UnlessSuspended(operation.Upgrade, s.Upgrades.Lead))},
		Routes:      s.upgradeRoutes(),
		APIRoutes:   s.nodeRoutes,
		Metrics:     s.metrics(),
		Operations:  feature.Operations{operation.Upgrade: s.Upgrades.Unfinished},
	}
}

func (s *Server) nodeRoutes(ctx context.Context) []hostapi.Handler {
	desiredState := hostapi.Handle(peerapi.DesiredStateRoute, s.desired.serveDesiredState)
	return feature.CancelledWith(ctx,
		hostapi.HandleRaw(peerapi.DesiredStateRoute, nodefeed.LimitAge(desiredState).ServeHTTP),
		hostapi.Handle(peerapi.UpkeepReportRoute, hostapi.NoResponse(s.desired.storeNodeReport)),
	)
}

func (s *Server) upgradeRoutes() []hostapi.Handler {
	return []hostapi.Handler{
		hostapi.Handle(upgrade.ProgressRoute, func(ctx context.Context, q upgrade.ProgressQuery) (upgrade.CompactProgress, error) {
			progress, err := s.Upgrades.CurrentProgress(ctx, q.ID)
			return upgrade.CompactProgress(progress), err
		}),
		hostapi.Handle(upgrade.BeginRoute, func(ctx context.Context, q upgrade.Request) (upgrade.CompactProgress, error) {
			if s.Identity.Alone {
				return upgrade.CompactProgress{}, peer.ErrDrill
			}
			plan, err := s.Upgrades.Begin(ctx, q)
			return upgrade.CompactProgress{Plan: plan}, err
		}),
		hostapi.Handle(upgrade.CommandRoute, func(ctx context.Context, q upgrade.CommandRequest) (upgrade.CompactProgress, error) {
			if q.Command == "back" && !q.AcceptRevoked {
				if err := s.Upgrades.RefuseUndoingRevocations(ctx); err != nil {
					return upgrade.CompactProgress{}, err
				}
			}
			plan, err := s.Upgrades.Command(ctx, q.Command, q.Skip)
			return upgrade.CompactProgress{Plan: plan}, err
		}),
	}
}

// SyncDesiredStates recomputes the hosts' desired state after each change until ctx is cancelled. Members and CAs change rarely,
// and are polled once a minute.
func (s *Server) SyncDesiredStates(ctx context.Context) error {
	if s.Readiness.AwaitStore(ctx) != nil {
		return nil
	}
	plans, items, peers := s.Records.Changes(ctx, upgrade.Dir), s.Records.Changes(ctx, supply.Dir), s.Records.Changes(ctx, "/tripod/peers/")
	revocations := s.Records.Changes(ctx, credentials.RevocationsPrefix) // The removal of a node changes apt's password.
	for {
		if err := s.desired.refreshDesiredState(); err != nil {
			s.Log.Warn("cannot publish supply and upgrade changes to hosts", "err", err)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-plans:
		case <-items:
		case <-peers:
		case <-revocations:
		case <-time.After(time.Minute):
		}
	}
}

// RelayToLocalAgent passes the desired state to the upgrade agent on this peer's own host, and stores its reports, until ctx
// is cancelled.
func (s *Server) RelayToLocalAgent(ctx context.Context) error {
	h := upgrade.Host{Role: upgrade.Peer, Name: s.Identity.Name}
	upkeep.TaskRelay{Place: upkeep.Place{Daemon: "controld"}, Log: s.Log,
		Next: func(ctx context.Context, after string) (upkeepapi.DesiredState, error) {
			return s.desired.waitForConfirmedChange(ctx, h, after)
		},
		Tell: func(ctx context.Context, r upkeepapi.Report) error { return s.Upgrades.StoreOwnReport(ctx, h, r) }}.Run(ctx)
	return nil
}
