// Package access connects a peer to the backup destination. It initializes the destination, keeps its password, and
// lets only the leader of the cluster that owns the destination change it.
package access

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/features/backup/destination"
	"github.com/tripod-cluster/tripod/features/backup/gateway"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/raftfsm"
)

const initTimeout = 10 * time.Minute

// cluster is the part of raftfsm.Node that this package uses.
type cluster interface {
	ID() raftfsm.PeerID
	ClusterID() uint64
	Members() []raftfsm.Member
	IsLeader() bool
	ReadIndex(context.Context) error
}

func clusterID(c cluster) string { return fmt.Sprintf("%016x", c.ClusterID()) }

// SharedStorage controls the nodes' access to volumes that belong to no node.
type SharedStorage interface {
	// RunJob calls send unless the job's work is already done. The node reaches the job's volumes until send returns.
	RunJob(ctx context.Context, node string, job sitebackup.Job, send func() error) error
}

// Manager opens the destination that a peer's configuration names.
type Manager struct {
	// Pruning is held for reading by restores, and for writing while sets and their data are deleted.
	Pruning sync.RWMutex
	// Ceph must be set before a job for volumes on Ceph runs.
	Ceph SharedStorage

	peer    *feature.Peer
	cluster cluster
	store   sitebackup.ObjectStore // It is nil if no destination could be opened.
	local   sitebackup.ObjectStore // It is nil unless this peer has the backup directory.
	gateway *gateway.Gateway
	// unavailable is the reason why this process cannot use a destination.
	unavailable error
	// markerMu serializes the changes of the marker and of the stored passwords.
	markerMu sync.Mutex
	// program replaces the installed restic in tests.
	program string
}

// New returns a Manager without connecting to the destination. It also works if none is configured.
func New(p *feature.Peer) *Manager { return newManager(p, p.Raft) }

func newManager(p *feature.Peer, c cluster) *Manager {
	m := &Manager{peer: p, cluster: c}
	var store sitebackup.ObjectStore
	switch dir := p.Config.BackupDirectory; {
	case !p.Config.HasBackupDestination():
		m.unavailable = fmt.Errorf("no backup destination is configured on peer %s: set backupDirectory, backupS3 or backupSSH in controld.yaml "+
			"on every peer, and restart controld", p.Identity.Name)
	case p.Identity.Alone:
		m.unavailable = errors.New("this peer was restored with --alone, so it does not use the backup destination")
	case dir.Peer == "":
		store, m.unavailable = destination.Open(p.Config)
	case dir.Peer == p.Identity.Name:
		m.local = destination.Directory(dir.Path)
		store = m.local
	default:
		store = destination.Remote(m.Destination(), m.directoryPeer)
	}
	if m.unavailable == nil {
		m.store = leaderStore{ObjectStore: store, cluster: c}
	}
	m.gateway = gateway.New(m.store, int64(p.Config.BackupMiBPerSecond)<<20)
	return m
}

func (m *Manager) directoryPeer() (hostapi.Target, error) {
	name := m.peer.Config.BackupDirectory.Peer
	for _, host := range hostclient.Peers(m.cluster.Members(), m.cluster.ID(), m.peer.Config.APIPort) {
		if host.Name == name {
			return m.peer.Hosts.Target(host), nil
		}
	}
	return nil, fmt.Errorf("backupDirectory.peer: the cluster has no peer %q: correct controld.yaml on every peer, and restart controld", name)
}

// Destination names the destination in messages. It is empty if none is configured.
func (m *Manager) Destination() string {
	switch dir := m.peer.Config.BackupDirectory; {
	case dir.Peer != "":
		return dir.Path + " on " + dir.Peer
	case m.store != nil:
		return m.store.String()
	case m.peer.Config.HasBackupDestination():
		return "(unavailable)"
	}
	return ""
}

func (m *Manager) tempDir() string { return filepath.Join(m.peer.Config.StateDir, "backup-tmp") }

// Feature returns the routes and tasks of the destination.
func (m *Manager) Feature() feature.Feature {
	initialize := feature.OnLeader(m.peer, sitebackup.InitRoute, initTimeout, hostapi.NoResponse(m.initialize))
	return feature.Feature{
		Routes: append(destination.Routes(m.local), m.gateway.Route(), hostapi.Handle(sitebackup.InitRoute, initialize)),
		Tasks:  []feature.Task{{Name: "backup destination", Run: m.run, Scope: feature.NotInDrill}},
	}
}

// run reseals the passwords while this peer leads, and closes the destination at the end.
func (m *Manager) run(ctx context.Context) error {
	if m.store != nil {
		defer m.store.Close()
	}
	m.followKeys(ctx)
	return nil
}
