package daemon

import (
	"context"
	"log/slog"
	"net"
	"path/filepath"
	"slices"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/store"
)

func TestServeEtcd_DisabledPortIsNotOpened(t *testing.T) {
	occupied, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer occupied.Close()
	p := &Peer{local: &feature.Peer{Config: peer.Default(), Log: slog.New(slog.DiscardHandler), Store: store.New(store.Options{})}}
	p.local.Config.EtcdListenAddress, p.local.Config.EtcdPort = "none", occupied.Addr().(*net.TCPAddr).Port
	var started []string
	stop, err := p.serveEtcd(filepath.Join(t.TempDir(), "etcd.sock"), nil, prometheus.NewRegistry(), func(name string, _ func(context.Context) error) { started = append(started, name) })
	if err != nil {
		t.Fatal(err)
	}
	stop()
	if want := []string{"etcd socket"}; !slices.Equal(started, want) {
		t.Errorf("got the servers %q, want %q", started, want)
	}
}
