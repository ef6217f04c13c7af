// Package peer serves the supply, which is the cluster's built-in image registry and apt repository.
package peer

import (
	"context"
	"path/filepath"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/upkeepapi"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/features/supply/intake"
)

// Consumers connects the supply to the features that install from it: upgrades and applications.
type Consumers struct {
	// AddApplicationNeeds and AddUpgradeNeeds add what garbage collection must keep.
	AddApplicationNeeds, AddUpgradeNeeds func(context.Context, supply.Needs) error
	// InstalledVersion returns the version of Tripod on this peer, which apt pins on new hosts.
	InstalledVersion func() string
	// SetupScript returns the script that configures apt on a new host.
	SetupScript func(upkeepapi.Apt) string
	// Warnings and VersionNotes appear in the supply's section of the status.
	Warnings     func(context.Context, []peer.PeerStatus) []health.Warning
	VersionNotes func([]peer.PeerStatus, []peer.NodeStatus) []string
}

// Server owns this peer's copy of the supply.
type Server struct {
	*feature.Peer
	Supply *supply.Replicator
	// Consumers must be set before the feature runs. They need Supply first.
	Consumers Consumers

	stalls supplyStallDetector
}

// Open opens the blob directory and returns a Server. A failure is only logged, because keeping the peer running
// matters more than its copy of the artifacts.
func Open(p *feature.Peer) *Server {
	blobs, err := supply.OpenBlobStore(filepath.Join(p.Config.StateDir, "supply"), p.Config.SupplyLimit.Bytes())
	if err != nil {
		p.Log.Error("cannot use the supply directory", "err", err)
	}
	s := &Server{Peer: p}
	s.Supply = &supply.Replicator{Name: p.Identity.Name, Shelf: blobs, Records: p.Records, Others: s.otherPeers, Needs: s.artifactsInUse, Keep: s.keep,
		StoredObjects: s.visitStoredObjects, ClusterID: p.Raft.ClusterID, Log: p.Log, Release: localRelease, NodeReleases: s.nodeReleases}
	s.Supply.SigningKeys = intake.Server{Supply: s.Supply}.KeyFingerprints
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

// Feature replicates and serves the registry and the apt repository.
func (s *Server) Feature() feature.Feature {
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
			status.Supply.Notes = s.Consumers.VersionNotes(status.Peers, status.Nodes)
			status.Supply.Worries = append(status.Supply.Worries, health.Messages(warnings)...)
			return warnings
		},
	}
}

func (s *Server) keep() time.Duration {
	config, _ := s.CurrentConfig()
	return time.Duration(config.SupplyKeep)
}
