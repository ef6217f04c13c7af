package daemon

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/members"
	"github.com/tripod-cluster/tripod/etcdapi"
	"github.com/tripod-cluster/tripod/features/security/peer/certs"
	"github.com/tripod-cluster/tripod/internal/host/hostport"
	"github.com/tripod-cluster/tripod/raftfsm"
)

// errMemberAddUnsupported rejects MemberAdd requests of the etcd API, because a new peer needs certificates first.
var errMemberAddUnsupported = status.Error(codes.Unimplemented, "etcdserver: peers are added by controld: run 'controld token --role peer' on a peer and 'controld join' on the new one")

// serveEtcd serves the etcd API over gRPC and HTTP. The TCP port requires client certificates. The Unix socket, which
// is for this process, does not. The port also serves metrics, and the server's own metrics are added to apiMetrics.
func (p *Peer) serveEtcd(socket string, metrics prometheus.Gatherer, apiMetrics prometheus.Registerer, startComponent func(string, func(context.Context) error)) (stop func(), err error) {
	cluster := members.New(p.local.Raft, p.local.Store, members.Options{Rules: raftfsm.Rules{Strict: true}, AddRefused: errMemberAddUnsupported})
	srv := etcdapi.New(etcdapi.Config{
		SnapshotOrigin: p.snapshots.Origin,
		Store:          p.local.Store, Proposer: p.guard.EtcdProposer(p.local.Records.Proposer), Leaser: p.guard.EtcdLeaser(p.local.Raft),
		Cluster: cluster, Members: cluster, Logger: p.local.Log, QuotaBytes: p.space.Quota, Metrics: metrics,
		// The operator's client certificate on each peer authenticates as the etcd user root.
		ClientCertAuth: true,
	})
	apiMetrics.MustRegister(srv.Collector())
	var port net.Listener
	if !p.local.Config.EtcdDisabled() {
		port, err = net.Listen("tcp", hostport.Join(p.local.Config.EtcdAddress(), p.local.Config.EtcdPort))
		if err != nil {
			return nil, fmt.Errorf("open the etcd port: %w (another etcd on this host? set etcdPort or etcdListenAddress in %s)", err, peer.DefaultConfigPath)
		}
	}
	if err := os.Remove(socket); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("remove the etcd socket of an earlier run: %w", err)
	}
	local, err := net.Listen("unix", socket)
	if err != nil {
		return nil, fmt.Errorf("open the etcd socket: %w", err)
	}
	if err := os.Chmod(socket, 0o600); err != nil {
		return nil, fmt.Errorf("restrict the etcd socket: %w", err)
	}
	conf := &tls.Config{MinVersion: tls.VersionTLS12, GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		c, _, err := certs.MutualTLS(p.local.PKI.EtcdServer(), p.local.PKI.EtcdCACert()) // reloaded for each connection, to pick up renewals
		if err == nil {
			p.local.Security().RestrictTLS(c)
		}
		return c, err
	}}
	front, err := srv.NewFront(nil)
	if err != nil {
		return nil, fmt.Errorf("serve etcd's API: %w", err)
	}
	plain := srv.TrustedGRPCServer()
	if port != nil {
		startComponent("etcd API", func(context.Context) error { return front.Serve(port, conf) })
	}
	startComponent("etcd socket", func(context.Context) error { return plain.Serve(local) })
	return func() { srv.Close(); front.Stop(); plain.Stop() }, nil
}
