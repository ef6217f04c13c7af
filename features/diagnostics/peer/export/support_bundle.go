// Package export gives the report and the support bundle their input, from a running or a stopped peer. It decrypts the
// store to learn which values they must redact.
package export

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"path/filepath"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/features/diagnostics/hostdiagnostics"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/supportbundle"
	"github.com/tripod-cluster/tripod/features/diagnostics/redact"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/pki"
)

// A response on peerEndpointsRoute also shows that the daemon has loaded its store.
var peerEndpointsRoute = hostapi.Define[hostapi.None, []hostclient.Host](hostapi.Spec{
	Method: "GET", Path: "/v1/peer-endpoints", Listener: hostapi.AdminSocket, Store: hostapi.NeedsLoadedStore,
})

// Feature serves this peer's part of the support bundles that other processes create.
func Feature(local *feature.Peer) feature.Feature {
	return feature.Feature{Routes: []hostapi.Handler{
		hostdiagnostics.NewHandler(hostdiagnostics.PeerRoute),
		hostapi.Handle(peerEndpointsRoute, func(context.Context, hostapi.None) ([]hostclient.Host, error) {
			return hostclient.Peers(local.Raft.Members(), local.Raft.ID(), local.Config.APIPort), nil
		}),
	}}
}

// ReportFunc returns the redacted report of a peer whose store can be read with read.
type ReportFunc func(ctx context.Context, read supportbundle.RangeFunc, nodes []*corev1.Node, redactor *redact.Redactor) ([]byte, error)

// WriteSupportBundle writes a support bundle to w. It must run as root on a peer, whose controld may be stopped.
func WriteSupportBundle(ctx context.Context, cfg peer.Config, w io.Writer, options supportbundle.Options, report ReportFunc) (supportbundle.Result, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	id, _ := peer.ReadIdentity(cfg.StateDir) // A host whose init or join failed still has files to collect.
	self := hostclient.Host{Role: hostclient.RolePeer, Name: cmp.Or(id.Name, "localhost"), Self: true}
	sources := supportbundle.Sources{
		Config: cfg, SkipNodes: id.Alone, CollectLocal: hostdiagnostics.Collect,
		Target: hostclient.New(pki.Dir(filepath.Join(cfg.StateDir, "pki"))).Target,
		Origin: "from the running controld on " + self.Name,
	}
	fmt.Fprintln(options.Progress, "Reading this peer's store")
	peers, read, err := openRunningStore(ctx)
	if err != nil && ctx.Err() == nil {
		sources.Origin = "from the Raft log on " + self.Name + ", whose controld is stopped or has not loaded its store"
		peers, read, err = openStoppedStore(cfg)
	}
	if err != nil {
		sources.Origin = "none, because the store on " + self.Name + " cannot be read"
		read = func(context.Context, *pb.RangeRequest) (*pb.RangeResponse, error) { return nil, err }
	}
	sources.Peers = append([]hostclient.Host{self}, slices.DeleteFunc(peers, func(h hostclient.Host) bool { return h.Self })...)
	sources.Objects = NewObjectReader(ctx, cfg, read)
	sources.Report = func(ctx context.Context, nodes []*corev1.Node, redactor *redact.Redactor) ([]byte, error) {
		return report(ctx, read, nodes, redactor)
	}
	return supportbundle.Write(ctx, w, sources, options)
}

// openRunningStore connects to the local daemon's etcd socket, until ctx ends.
func openRunningStore(ctx context.Context) (peers []hostclient.Host, read supportbundle.RangeFunc, err error) {
	callCtx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	if peers, err = hostapi.Call(callCtx, peer.NewAdmin(peer.AdminSocket), peerEndpointsRoute, hostapi.None{}); err != nil {
		return nil, nil, err
	}
	conn, err := grpc.NewClient("unix://"+filepath.Join(filepath.Dir(peer.AdminSocket), "etcd.sock"), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return nil, nil, err
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	return peers, func(ctx context.Context, request *pb.RangeRequest) (*pb.RangeResponse, error) {
		return pb.NewKVClient(conn).Range(ctx, request, grpc.MaxCallRecvMsgSize(math.MaxInt32))
	}, nil
}

func openStoppedStore(cfg peer.Config) ([]hostclient.Host, supportbundle.RangeFunc, error) {
	state, err := supportbundle.ReadRaftCopy(filepath.Join(cfg.StateDir, "raft"))
	if err != nil {
		return nil, nil, err
	}
	return hostclient.Peers(state.Members, state.ID, cfg.APIPort), RangeOver(state.Store), nil
}
