package daemon

import (
	"context"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/internal/kubelog"
	"github.com/tripod-cluster/tripod/internal/pki"
)

// masterLeasesPrefix is the key prefix under which API servers register.
const masterLeasesPrefix = "/registry/masterleases/"

func revision(r *clientv3.GetResponse) int64 {
	if r == nil {
		return 0
	}
	return r.Header.Revision
}

// On shutdown the API server removes its peer from the `kubernetes` Service. The store must still accept that write, or
// clients are sent to the stopped peer until its lease expires.
func TestShutdown_LeavesKubernetesService(t *testing.T) {
	cfg := newPeerState(t)
	dir := cfg.StateDir

	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	done := make(chan error, 1)
	kubelog.RedirectToDefault() // The test's clients log too, and start at the same time as the peer.
	go func() {
		done <- Run(ctx, cfg, Options{Version: "test", Log: slog.New(slog.DiscardHandler), RuntimeDir: filepath.Join(dir, "run")})
	}()
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{"unix://" + filepath.Join(dir, "run", "etcd.sock")}})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	registered := func() (int64, bool) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		r, err := client.Get(ctx, masterLeasesPrefix, clientv3.WithPrefix())
		return revision(r), err == nil && len(r.Kvs) == 1
	}
	var from int64
	for deadline, ok := time.Now().Add(5*time.Minute), false; !ok; {
		select {
		case err := <-done:
			t.Fatalf("the peer exited before it was ready: %v", err)
		case <-time.After(100 * time.Millisecond):
		}
		if from, ok = registered(); !ok && time.Now().After(deadline) {
			t.Fatal("the API did not register")
		}
	}
	watch := client.Watch(t.Context(), masterLeasesPrefix, clientv3.WithPrefix(), clientv3.WithRev(from+1))
	stop()
	left, running := false, true
	onEvents := func(r clientv3.WatchResponse) {
		for _, e := range r.Events {
			left = left || e.Type == clientv3.EventTypeDelete
		}
	}
	for running {
		select {
		case r, ok := <-watch:
			if onEvents(r); !ok {
				watch = nil
			}
		case err := <-done:
			if err != nil {
				t.Errorf("Run returned %v, want nil", err)
			}
			running = false
		}
	}
	for len(watch) > 0 {
		onEvents(<-watch)
	}
	if !left {
		t.Error("the peer has exited but is still registered")
	}
}

// newPeerState writes the identity and the CAs of a new cluster's first peer, which listens on loopback.
func newPeerState(t *testing.T) peer.Config {
	t.Helper()
	dir, err := os.MkdirTemp("", "peer") // t.TempDir is too long for socket paths
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	cfg := peer.Default()
	cfg.ListenAddress, cfg.StateDir, cfg.SnapshotDirectory, cfg.AuditLog = "127.0.0.1", dir, filepath.Join(dir, "snapshots"), "none"
	for _, port := range []*int{&cfg.APIPort, &cfg.EtcdPort, &cfg.PeerPort} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		*port = l.Addr().(*net.TCPAddr).Port
		l.Close()
	}
	bundle, err := pki.NewBundle(time.Now())
	if err != nil {
		t.Fatal(err)
	}
	if err := bundle.Write(pki.Dir(filepath.Join(dir, "pki"))); err != nil {
		t.Fatal(err)
	}
	id, err := peer.NewID()
	if err != nil {
		t.Fatal(err)
	}
	// The API server requires a non-loopback address. Nothing dials it, because there is no other peer.
	if err := peer.WriteIdentity(dir, peer.Identity{ID: id, Name: "a", Address: "192.0.2.1", First: true, Phase: peer.PhaseInit, Cluster: peer.DefaultCluster()}); err != nil {
		t.Fatal(err)
	}
	return cfg
}
