package artifacts

import (
	"context"
	"log/slog"
	"net/http"
	"time"

	"github.com/tripod-cluster/tripod/applications"
	"github.com/tripod-cluster/tripod/controlplane/internal/localapi"
	"github.com/tripod-cluster/tripod/controlplane/internal/readiness"
	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/controlplane/upgrade"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/internal/security"
	"github.com/tripod-cluster/tripod/pki"
	"github.com/tripod-cluster/tripod/raftfsm"
	"github.com/tripod-cluster/tripod/supply"
	"github.com/tripod-cluster/tripod/supply/intake"
	"github.com/tripod-cluster/tripod/upkeep"
)

// Raft is the part of raftfsm.Node that this package uses.
type Raft interface {
	ClusterID() uint64
	ID() raftfsm.PeerID
	Members() []raftfsm.Member
	ReadIndex(ctx context.Context) error
	Status(ctx context.Context) raftfsm.Status
}

// Config holds the settings and dependencies of a Server.
type Config struct {
	Identity   peer.Identity
	Dir        string        // where blobs are stored
	Limit      int64         // maximum size of the blobs, in bytes
	Keep       time.Duration // how long unused artifacts are kept; 0 means forever
	APIPort    int
	PKI        pki.Dir
	Raft       Raft
	Records    records.Store
	API        *localapi.Handle
	Readiness  *readiness.Tracker
	PeerClient *http.Client
	// Snapshot takes a snapshot before an upgrade and returns its location.
	Snapshot func() (string, error)
	// Applications returns the status of all applications, for warnings.
	Applications func(context.Context) ([]applications.Status, error)
	// ApplicationRecords returns the applications' records, which name the images and packages that they need.
	ApplicationRecords func(context.Context) (map[string]*applications.Record, error)
	// Security returns the settings that this peer runs with.
	Security func() security.Settings
	Log      *slog.Logger
}

// Server owns this peer's copy of the supply and its upgrade coordinator.
type Server struct {
	Config
	Supply   *supply.Replicator
	Upgrades *upgrade.Coordinator

	apt     *aptConfigurator
	desired *desiredStateProvider
}

// Open opens the blob directory and returns a Server. A failure is only logged, because keeping the peer running
// matters more than its copy of the artifacts.
func Open(c Config) *Server {
	blobs, err := supply.OpenBlobStore(c.Dir, c.Limit)
	if err != nil {
		c.Log.Error("cannot use the supply directory", "err", err)
	}
	s := &Server{Config: c}
	cluster := upgradeClusterAdapter{raft: c.Raft, api: c.API, peerClient: c.PeerClient, takeSnapshot: c.Snapshot}
	s.Supply = &supply.Replicator{Name: c.Identity.Name, Shelf: blobs, Records: c.Records, Others: s.otherPeers, Needs: s.artifactsInUse, Keep: c.Keep,
		ClusterID: cluster.ID, Log: c.Log, Release: localRelease, NodeReleases: s.nodeReleases}
	s.Supply.SigningKeys = intake.Server{Supply: s.Supply}.KeyFingerprints
	s.Upgrades = &upgrade.Coordinator{Records: c.Records, Supply: s.Supply, Cluster: cluster, Log: c.Log}
	s.apt = &aptConfigurator{pki: c.PKI, peerName: c.Identity.Name, raft: c.Raft, upgrades: s.Upgrades, supply: s.Supply}
	s.desired = &desiredStateProvider{supply: s.Supply, upgrades: s.Upgrades, apt: s.apt, raft: c.Raft}
	return s
}

func (s *Server) otherPeers() (peers []supply.Peer, voter bool) {
	for _, m := range s.Raft.Members() {
		if m.ID == s.Raft.ID() {
			voter = m.Voter
		} else if len(m.APIURLs) > 0 && !s.Identity.Alone {
			peers = append(peers, supply.Peer{Name: m.Name, Voter: m.Voter, Client: supply.Client{HTTP: s.PeerClient, URL: m.APIURLs[0]}})
		}
	}
	return peers, voter
}

// SyncDesiredStates recomputes the hosts' desired state after each change until ctx is cancelled. Members and CAs change rarely,
// and are polled once a minute.
func (s *Server) SyncDesiredStates(ctx context.Context) error {
	if s.Readiness.AwaitStore(ctx) != nil {
		return nil
	}
	plans, items, peers := s.Records.Changes(ctx, upgrade.Dir), s.Records.Changes(ctx, supply.Dir), s.Records.Changes(ctx, "/tripod/peers/")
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
		case <-time.After(time.Minute):
		}
	}
}

// RelayToLocalAgent passes the desired state to the upgrade agent on this peer's own host, and stores its reports, until ctx
// is cancelled.
func (s *Server) RelayToLocalAgent(ctx context.Context) error {
	h := upgrade.Host{Role: upgrade.Peer, Name: s.Identity.Name}
	upkeep.TaskRelay{Place: upkeep.Place{Daemon: "controld"}, Log: s.Log,
		Next: func(ctx context.Context, after string) (upkeep.DesiredState, error) {
			return s.desired.waitForConfirmedChange(ctx, h, after)
		},
		Tell: func(ctx context.Context, r upkeep.Report) error { return s.Upgrades.StoreReport(ctx, h, r) }}.Run(ctx)
	return nil
}
