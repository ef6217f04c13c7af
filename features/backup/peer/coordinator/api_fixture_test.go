package coordinator

import (
	"context"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/controllers"
	"github.com/tripod-cluster/tripod/controlplane/apiserver"
	"github.com/tripod-cluster/tripod/controlplane/localapi"
	"github.com/tripod-cluster/tripod/etcdapi"
	"github.com/tripod-cluster/tripod/internal/kubelog"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/store"
)

// lastingLeases grants leases that do not expire.
type lastingLeases struct {
	proposer store.Proposer
	last     atomic.Int64
}

func (l *lastingLeases) Grant(ctx context.Context, _, ttl int64) (*pb.LeaseGrantResponse, error) {
	request := &pb.LeaseGrantRequest{ID: l.last.Add(1), TTL: ttl}
	_, err := l.proposer.Propose(ctx, &pb.InternalRaftRequest{LeaseGrant: request})
	return &pb.LeaseGrantResponse{ID: request.ID, TTL: ttl}, err
}

func (l *lastingLeases) Revoke(ctx context.Context, id int64) (*pb.LeaseRevokeResponse, error) {
	_, err := l.proposer.Propose(ctx, &pb.InternalRaftRequest{LeaseRevoke: &pb.LeaseRevokeRequest{ID: id}})
	return &pb.LeaseRevokeResponse{}, err
}

func (*lastingLeases) KeepAlive(context.Context, int64) (ttl int64, _ error) { return 3600, nil }

func (*lastingLeases) TimeToLive(context.Context, int64) (granted, remaining int64, _ error) {
	return 3600, 3600, nil
}

// onePeer is the etcd cluster of the API server.
type onePeer struct{}

func (onePeer) ClusterID() uint64         { return 1 }
func (onePeer) Self() uint64              { return 1 }
func (onePeer) Leader() uint64            { return 1 }
func (onePeer) Term() uint64              { return 1 }
func (onePeer) Index() uint64             { return 1 }
func (onePeer) AppliedIndex() uint64      { return 1 }
func (onePeer) Members() []etcdapi.Member { return []etcdapi.Member{{ID: 1, Name: "a"}} }
func (onePeer) Learner() bool             { return false }

// startAPI runs the API server and the controllers, without those that react to silent nodes. A process can run only one.
func startAPI(t *testing.T, cfg controllers.Config) *localapi.Handle {
	slog.SetDefault(slog.New(slog.DiscardHandler))
	kubelog.RedirectToDefault()
	dir, err := os.MkdirTemp("", "api") // t.TempDir is too long for socket paths.
	must(t, err)
	t.Cleanup(func() { must(t, os.RemoveAll(dir)) })
	keys, loopback := pki.Dir(filepath.Join(dir, "pki")), net.IPv4(127, 0, 0, 1)
	bundle, err := pki.NewBundle(time.Now())
	must(t, err)
	must(t, bundle.Write(keys))
	_, err = pki.EnsureHost(keys, pki.Host{Name: "a", ID: "a", Addresses: []net.IP{loopback}, ServiceIP: net.IPv4(10, 96, 0, 1)}, time.Now())
	must(t, err)

	state := store.New(store.Options{})
	proposer := store.NewLocal(state)
	leases := &lastingLeases{proposer: proposer}
	socket, err := net.Listen("unix", filepath.Join(dir, "etcd.sock"))
	must(t, err)
	etcd := etcdapi.New(etcdapi.Config{Store: state, Proposer: proposer, Leaser: leases, Cluster: onePeer{}}).NewGRPCServer()
	go func() { _ = etcd.Serve(socket) }() // It ends with Stop.
	t.Cleanup(etcd.Stop)
	port, err := net.ListenTCP("tcp", &net.TCPAddr{IP: loopback})
	must(t, err)
	must(t, port.Close())
	server, err := apiserver.New(apiserver.Config{
		Store: state, Proposer: proposer, Leaser: leases, EtcdSocket: socket.Addr().String(), PKI: keys, RuntimeDir: filepath.Join(dir, "run"),
		BindAddress: loopback.String(), Port: port.Addr().(*net.TCPAddr).Port,
		AdvertiseAddress: "192.0.2.1", // The API server refuses a loopback address here. Nothing dials it.
	})
	must(t, err)
	client, err := kubernetes.NewForConfig(server.LoopbackConfig())
	must(t, err)
	handle := &localapi.Handle{Waiting: func() string { return "" }}
	handle.Publish(server, client)

	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	run := func(f func(context.Context) error) {
		running.Go(func() {
			if err := f(t.Context()); err != nil && t.Context().Err() == nil {
				t.Error(err)
			}
		})
	}
	run(server.Run)
	poll.UntilNoError(t, 3*time.Minute, "the API server is ready", server.Ready)
	cfg.RestConfig, cfg.Informers = server.LoopbackConfig(), informers.NewSharedInformerFactory(client, 0)
	cfg.Disabled = []string{"nodelifecycle", "tainteviction", "podgc", "attachdetach", "garbagecollector", "nodeipam", "kubedns"}
	manager, err := controllers.New(cfg)
	must(t, err)
	run(manager.Run)
	return handle
}
