package access

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/api/snapshotapi"
	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/features/backup/configured"
	"github.com/tripod-cluster/tripod/features/backup/destination"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// settingsLag is how long a peer waits for a backupDirectory that the caller has seen first.
const settingsLag = 5 * time.Second

// destinationSettings are the keys that select a destination.
type destinationSettings struct {
	s3        snapshotapi.S3Config
	ssh       snapshotapi.SSHConfig
	directory peer.BackupDirectory
}

// connection is the destination of one value of the settings. An operation takes it once, and so never mixes two.
type connection struct {
	settings destinationSettings
	name     string
	store    sitebackup.ObjectStore // It is nil if unavailable is set, and for the on-site backups until they are resolved.
	copies   *Copies                // It is set for the on-site backups once they are resolved.
	local    sitebackup.ObjectStore // It is nil unless this peer has the backup directory.
	// unavailable is the reason why this process cannot use a destination.
	unavailable error
}

// close ends the idle network connections. An operation that still uses the store opens new ones, which time out after it.
func (c *connection) close() {
	if c != nil && c.store != nil {
		c.store.Close()
	}
}

// current applies the current settings, and returns their destination. It does not use the network.
func (m *Manager) current() *connection {
	m.mu.Lock()
	defer m.mu.Unlock()
	config, _ := m.peer.CurrentConfig()
	m.gateway.SetLimit(int64(config.BackupMiBPerSecond) << 20)
	settings := destinationSettings{s3: config.BackupS3, ssh: config.BackupSSH, directory: config.BackupDirectory}
	if m.last == nil || m.last.settings != settings {
		m.last.close()
		m.last = m.connect(config)
		m.last.settings = settings
	}
	return m.last
}

func (m *Manager) connect(config peer.Config) *connection {
	c := &connection{name: configured.Name(config)}
	var store sitebackup.ObjectStore
	switch dir := config.BackupDirectory; {
	case m.peer.Identity.Alone:
		c.unavailable = errors.New("this peer was restored with --alone, so it does not use the backup destination")
	case !config.HasBackupDestination():
		return c
	case dir.Peer == "":
		store, c.unavailable = configured.Open(config)
	case dir.Peer == m.peer.Identity.Name:
		c.local = destination.Directory(dir.Path)
		store = c.local
	default:
		store = destination.Remote(c.name, dir.Path, func() (hostapi.Target, error) { return m.directoryPeer(dir.Peer) })
	}
	if c.unavailable == nil {
		c.store = m.guard(store)
	}
	return c
}

func (m *Manager) guard(s sitebackup.ObjectStore) sitebackup.ObjectStore {
	return leaderStore{ObjectStore: s, cluster: m.cluster}
}

// resolve returns the current destination with a store. With create, it starts the on-site backups if there are none.
func (m *Manager) resolve(ctx context.Context, create bool) (*connection, error) {
	c := m.current()
	if c.unavailable == nil && c.name == sitebackup.OnSite {
		return m.connectOnSite(ctx, create)
	}
	return c, c.unavailable
}

// password returns the site password of the destination.
func (c *connection) password(keys keyring, marker sitebackup.Marker) (sitebackup.Secret, error) {
	if c.copies != nil {
		return keys.onSitePassword(marker)
	}
	return keys.password(marker)
}

func (m *Manager) directoryPeer(name string) (hostapi.Target, error) {
	for _, host := range hostclient.Peers(m.cluster.Members(), m.cluster.ID(), m.peer.Config.APIPort) {
		if host.Name == name {
			return m.peer.Hosts.Target(host), nil
		}
	}
	return nil, fmt.Errorf("backupDirectory.peer: the cluster has no peer %q: correct backupDirectory %s", name, peer.HowToSet)
}

// localDirectory is a destination.LocalFunc.
func (m *Manager) localDirectory(ctx context.Context, path string) (sitebackup.ObjectStore, error) {
	ctx, cancel := context.WithTimeout(ctx, settingsLag)
	defer cancel()
	for {
		_, changed := m.peer.CurrentConfig()
		if c := m.current(); c.local != nil && (path == "" || path == c.settings.directory.Path) {
			return c.local, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, fmt.Errorf("peer %s has another value of backupDirectory: see `controld config` there, and try again", m.peer.Identity.Name)
		}
	}
}
