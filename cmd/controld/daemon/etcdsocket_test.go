package daemon

import (
	"context"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/store"
)

// The socket gives full access to the store without authentication, so its mode must be set before it is served.
func TestServeEtcd_SocketIsOnlyForItsOwner(t *testing.T) {
	p := &Peer{local: &feature.Peer{Config: peer.Default(), Log: slog.New(slog.DiscardHandler), Store: store.New(store.Options{})}}
	p.local.Config.ListenAddress, p.local.Config.EtcdPort = "127.0.0.1", 0
	socket := filepath.Join(t.TempDir(), "etcd.sock")
	var serving sync.WaitGroup
	var mode fs.FileMode
	stop, err := p.serveEtcd(socket, nil, prometheus.NewRegistry(), func(name string, serve func(context.Context) error) {
		if info, err := os.Stat(socket); name == "etcd socket" && err == nil {
			mode = info.Mode()
		}
		serving.Go(func() { _ = serve(t.Context()) }) // it may be stopped before it begins
	})
	if err != nil {
		t.Fatal(err)
	}
	stop()
	serving.Wait()
	if want := fs.ModeSocket | 0o600; mode != want {
		t.Errorf("got the mode %v, want %v", mode, want)
	}
}
