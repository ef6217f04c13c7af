package peer

import (
	"context"
	"path/filepath"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	applicationspeer "github.com/tripod-cluster/tripod/features/applications/peer"
	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/features/supply/intake"
	"github.com/tripod-cluster/tripod/features/upgrade"
	"github.com/tripod-cluster/tripod/raftfsm"
)

// Raft is the part of raftfsm.Node that this package uses.
type Raft interface {
	ClusterID() uint64
	ID() raftfsm.PeerID
	Members() []raftfsm.Member
	ReadIndex(ctx context.Context) error
	Status(ctx context.Context) raftfsm.Status
}

// Server owns this peer's copy of the supply and its upgrade coordinator.
type Server struct {
	*feature.Peer
	Supply   *supply.Replicator
	Upgrades *upgrade.Coordinator

	apps    *applicationspeer.Manager
	apt     *aptConfigurator
	desired *desiredStateProvider
	stalls  supplyStallDetector
}

// Open opens the blob directory and returns a Server. A failure is only logged, because keeping the peer running
// matters more than its copy of the artifacts.
func Open(p *feature.Peer, applications *applicationspeer.Manager, upgrades UpgradeDependencies) *Server {
	blobs, err := supply.OpenBlobStore(filepath.Join(p.Config.StateDir, "supply"), p.Config.SupplyLimit.Bytes())
	if err != nil {
		p.Log.Error("cannot use the supply directory", "err", err)
	}
	s := &Server{Peer: p, apps: applications}
	s.Supply = &supply.Replicator{Name: p.Identity.Name, Shelf: blobs, Records: p.Records, Others: s.otherPeers, Needs: s.artifactsInUse, Keep: time.Duration(p.Config.SupplyKeep),
		ClusterID: p.Raft.ClusterID, Log: p.Log, Release: localRelease, NodeReleases: s.nodeReleases}
	s.Supply.SigningKeys = intake.Server{Supply: s.Supply}.KeyFingerprints
	s.Upgrades = s.newCoordinator(upgrades)
	s.apt = &aptConfigurator{pki: p.PKI, peerName: p.Identity.Name, raft: p.Raft, upgrades: s.Upgrades, supply: s.Supply}
	s.desired = &desiredStateProvider{supply: s.Supply, upgrades: s.Upgrades, apt: s.apt, raft: p.Raft}
	return s
}

func (s *Server) otherPeers() (peers []supply.Peer, voter bool) {
	for _, m := range s.Raft.Members() {
		if m.ID == s.Raft.ID() {
			voter = m.Voter
		} else if len(m.APIURLs) > 0 && !s.Identity.Alone {
			peers = append(peers, supply.Peer{Name: m.Name, Voter: m.Voter, Client: supply.Client{HTTP: s.Hosts.Peers, URL: m.APIURLs[0]}})
		}
	}
	return peers, voter
}

// SupplyFeature replicates and serves the registry and the apt repository.
func (s *Server) SupplyFeature() feature.Feature {
	return feature.Feature{
		Tasks:        []feature.Task{{Name: "supply", Run: s.Supply.Run, Scope: feature.NotInDrill}},
		LeaderTasks:  []feature.LeaderTask{feature.ReadyAtOnce("supply", s.Supply.Collect)},
		Routes:       s.supplyAPI().Routes(),
		APIRoutes:    s.APIRoutes,
		Metrics:      s.Metrics(),
		NodeSettings: s.AddNodeSettings,
		Details: func(ctx context.Context, status *peer.Status) (warnings []health.Warning) {
			status.Supply, warnings = s.Status(ctx, status.Peers)
			return warnings
		},
		Check: func(ctx context.Context, status *peer.Status) []health.Warning {
			others, _ := s.otherPeers()
			stalled := make(chan []health.Warning, 1) // The requests are concurrent, so that a slow peer delays the status once.
			go func() { stalled <- s.stalls.warnings(ctx, others, status.Peers) }()
			warnings := append(health.FromMessages(health.RevokedKeyTrusted, "", s.RevocationWarnings(ctx, status.Peers)...), <-stalled...)
			status.Supply.Notes = s.VersionNotes(status.Peers, status.Nodes)
			status.Supply.Worries = append(status.Supply.Worries, health.Messages(warnings)...)
			return warnings
		},
	}
}
