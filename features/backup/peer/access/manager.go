// Package access connects a peer to the backup destination. It initializes the destination, keeps its password, and
// lets only the leader of the cluster that owns the destination change it.
package access

import (
	"context"
	"fmt"
	"path/filepath"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/features/backup/destination"
	"github.com/tripod-cluster/tripod/features/backup/gateway"
	"github.com/tripod-cluster/tripod/features/backup/onsite"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/raftfsm"
)

const initTimeout = 10 * time.Minute

// cluster is the part of raftfsm.Node that this package uses.
type cluster interface {
	ID() raftfsm.PeerID
	ClusterID() uint64
	Replaced() []uint64
	Agreed() []uint64
	Members() []raftfsm.Member
	IsLeader() bool
	ReadIndex(context.Context) error
}

func clusterID(c cluster) string { return formatClusterID(c.ClusterID()) }

func formatClusterID(id uint64) string { return fmt.Sprintf("%016x", id) }

// SharedStorage controls the nodes' access to volumes that belong to no node.
type SharedStorage interface {
	// RunJob calls send unless the job's work is already done. The node reaches the job's volumes until send returns.
	RunJob(ctx context.Context, node string, job sitebackup.Job, send func() error) error
}

// Manager opens the destination that the current configuration names.
type Manager struct {
	// Pruning is held for reading by restores, `ls`, `get` and pins, and for writing while sets and their data are deleted.
	Pruning sync.RWMutex
	// Ceph must be set before a job for volumes on Ceph runs.
	Ceph SharedStorage

	peer    *feature.Peer
	cluster cluster
	// gateway has the route and the limit for all destinations.
	gateway *gateway.Gateway

	// ownCopy is this peer's directory for the on-site backups.
	ownCopy destination.HostStore
	// listHosts is onSiteHosts, except in tests.
	listHosts func() ([]onsite.Host, error)

	mu sync.Mutex
	// last is the connection that current has returned last.
	last *connection

	// markerMu serializes the changes of the marker and of the stored passwords.
	markerMu sync.Mutex
	// program replaces the installed restic in tests.
	program string
}

// New returns a Manager without connecting to the destination.
func New(p *feature.Peer) *Manager { return newManager(p, p.Raft) }

func newManager(p *feature.Peer, c cluster) *Manager {
	m := &Manager{peer: p, cluster: c, gateway: gateway.New(nil, 0), ownCopy: destination.HostDirectory(p.Identity.Name, p.Config.StateDir)}
	m.listHosts = m.onSiteHosts
	return m
}

func (m *Manager) tempDir() string { return filepath.Join(m.peer.Config.StateDir, "backup-tmp") }

// Feature returns the routes and tasks of the destination.
func (m *Manager) Feature() feature.Feature {
	initialize := feature.OnLeader(m.peer, sitebackup.InitRoute, initTimeout, hostapi.NoResponse(m.initialize))
	return feature.Feature{
		Routes: append(destination.Routes(m.localDirectory, m.ownCopy), m.gateway.Route(), hostapi.Handle(sitebackup.InitRoute, initialize)),
		Tasks:  []feature.Task{{Name: "backup destination", Run: m.run, Scope: feature.NotInDrill}},
	}
}

// run reseals the passwords while this peer leads. It also applies new settings while nothing opens the destination, so
// that an old destination is closed and a new limit reaches the running transfers.
func (m *Manager) run(ctx context.Context) error {
	var resealing sync.WaitGroup
	resealing.Go(func() { m.followKeys(ctx) })
	for {
		_, changed := m.peer.CurrentConfig()
		c := m.current()
		select {
		case <-changed:
		case <-ctx.Done():
			resealing.Wait()
			c.close()
			return nil
		}
	}
}
