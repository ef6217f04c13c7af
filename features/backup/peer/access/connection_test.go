package access

import (
	"context"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/api/snapshotapi"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/features/backup/catalog"
	"github.com/tripod-cluster/tripod/features/backup/destination"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

func (p *testPeer) configure(site peer.SiteConfig) {
	config := p.peer.Config
	config.SiteConfig = site
	if p.peer.Live == nil {
		p.peer.Live = feature.NewLiveConfig(config)
	}
	p.peer.Live.Set(config)
}

func onDisk(path string) peer.SiteConfig {
	return peer.SiteConfig{BackupDirectory: peer.BackupDirectory{Peer: "a", Path: path}}
}

// newDisk returns a directory with a marker whose password the peer has, without the slow repositories.
func (p *testPeer) newDisk(t *testing.T) string {
	disk := t.TempDir()
	keys, err := loadKeyring(p.peer)
	must(t, err)
	marker := sitebackup.Marker{ID: filepath.Base(disk), Cluster: clusterID(p.raft), RecoveryKey: p.document.Recovery[0]}
	marker.SealedPassword, err = keys.save(t.Context(), marker.ID, catalog.NewPassword())
	must(t, err)
	must(t, catalog.WriteMarker(t.Context(), destination.Directory(disk), marker))
	return disk
}

func TestOpen_UsesTheCurrentDestinationAndKeepsIt(t *testing.T) {
	p := newTestPeer(t, "", 1)
	sessions := map[string]*Session{}
	for range 2 {
		disk := p.newDisk(t)
		p.configure(onDisk(disk))
		s, err := p.Open(t.Context(), sitebackup.ReadWrite)
		must(t, err)
		sessions[disk] = s
		if got := p.state(t).Describes; got != disk+" on a" || got != s.Destination {
			t.Errorf("got a state of %q and a session at %q, want %s on a", got, s.Destination, disk)
		}
	}
	p.configure(peer.SiteConfig{})
	wantError(t, p.openError(t, sitebackup.ReadOnly), "no backups yet")
	for disk, s := range sessions {
		must(t, s.Store.Put(t.Context(), filepath.Base(disk), strings.NewReader("x"), 1))
		_, err := os.Stat(filepath.Join(disk, sitebackup.RootDir, filepath.Base(disk)))
		must(t, err)
		must(t, p.setKeyOutdated(t.Context(), s.Destination, true))
	}
	if p.state(t).RecoveryKeyOutdated {
		t.Error("got a finding about an old destination in the state, want none")
	}
}

type closeRecorder struct {
	sitebackup.ObjectStore
	closed bool
}

func (s *closeRecorder) Close() error {
	s.closed = true
	return nil
}

func TestCurrent_ReconnectsOnlyForNewCredentials(t *testing.T) {
	p, old := newTestPeer(t, "", 1), &closeRecorder{}
	site := peer.SiteConfig{BackupS3: snapshotapi.S3Config{Endpoint: "http://127.0.0.1", Bucket: "b", SecretKeyFile: "/old"}}
	p.configure(site)
	first := p.current()
	first.store = old
	site.BackupKeep = 3
	if p.configure(site); p.current() != first || old.closed {
		t.Error("got a new connection for another key, want the same one")
	}
	site.BackupS3.SecretKeyFile = "/new"
	p.configure(site)
	if next := p.current(); next == first || next.name != first.name || !old.closed {
		t.Errorf("got %+v and closed=%t, want a new connection to %s and the old one closed", next, old.closed, first.name)
	}
}

func TestLocalDirectory_WaitsForTheCallersSetting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newTestPeer(t, "", 1)
		p.configure(onDisk("/old"))
		time.AfterFunc(time.Second, func() { p.configure(onDisk("/new")) })
		for _, path := range []string{"/new", ""} {
			if dir, err := p.localDirectory(t.Context(), path); err != nil || dir.String() != "/new" {
				t.Errorf("path %q: got %v and %v, want /new", path, dir, err)
			}
		}
		_, err := p.localDirectory(t.Context(), "/old")
		wantError(t, err, "another value of backupDirectory")
	})
}

func TestRemote_NamesItsDirectoryInEveryRequest(t *testing.T) {
	refuse := func(_ context.Context, path string) (sitebackup.ObjectStore, error) {
		return nil, &hostapi.StatusError{Code: 503, Message: "asked for " + path}
	}
	server := httptest.NewServer(hostapi.NewMux(hostapi.PeerAPI, destination.Routes(refuse, destination.HostDirectory("a", t.TempDir()))))
	defer server.Close()
	s := destination.Remote("disk", "/old", func() (hostapi.Target, error) { return hostapi.Endpoint{Client: server.Client(), URL: server.URL}, nil })
	ctx := t.Context()
	_, getErr := s.Get(ctx, "x", 0, 0)
	_, statErr := s.Stat(ctx, "x")
	for _, err := range []error{getErr, statErr, s.Put(ctx, "x", strings.NewReader("x"), 1), s.List(ctx, "x", nil), s.Delete(ctx, "x"), s.RemovePartial(ctx)} {
		wantError(t, err, "asked for /old")
	}
}
