// Command stored writes a fixture of a peer's on-disk data: a Raft directory with a snapshot and later log entries, and
// a cluster snapshot file. test/tools/released builds it in the tree of a released commit, so that the tests open
// data written by that release with the current code.
//
//	stored FILE.tar.gz     the data; FILE.txt beside it says what it must hold
package main

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"math/big"
	"os"
	"path/filepath"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/tripod-cluster/tripod/etcdapi/etcddb"
	"github.com/tripod-cluster/tripod/raftfsm"
	"github.com/tripod-cluster/tripod/store"
	"github.com/tripod-cluster/tripod/test/suites/upgrade/stored/internal/archive"
)

func main() {
	if len(os.Args) != 2 || !strings.HasSuffix(os.Args[1], ".tar.gz") {
		fmt.Fprintln(os.Stderr, "usage: stored FILE.tar.gz")
		os.Exit(2)
	}
	if err := write(os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, "stored:", err)
		os.Exit(1)
	}
}

func write(file string) error {
	dir, err := os.MkdirTemp("", "stored")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	s := store.New(store.Options{})
	if err := live(ctx, filepath.Join(dir, "raft"), s); err != nil {
		return err
	}
	sn := s.Snapshot()
	defer sn.Close()
	if err := etcddb.Write(filepath.Join(dir, "snapshot.db"), sn, etcddb.Origin{Program: "released"}); err != nil {
		return err
	}
	text, err := listing(sn)
	if err != nil {
		return err
	}
	if err := os.WriteFile(strings.TrimSuffix(file, ".tar.gz")+".txt", []byte(text), 0o644); err != nil {
		return err
	}
	return archive.Pack(file, dir)
}

// open starts the peer whose raft directory is dir.
func open(dir string, s *store.Store, fatal func(error)) (*raftfsm.Node, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	id, err := raftfsm.EnsureID(dir)
	if err != nil {
		return nil, err
	}
	conf, err := alone(id.String())
	if err != nil {
		return nil, err
	}
	return raftfsm.Open(raftfsm.Config{
		Dir: dir, ID: id, Name: "first", Store: s, ListenPeer: "127.0.0.1:0", AdvertisePeer: "127.0.0.1:2380",
		TLS:             func() (*tls.Config, *tls.Config, error) { return conf, conf, nil },
		SnapshotEntries: 150, SnapshotInterval: 20 * time.Millisecond, TrailingBytes: 1,
		Logger: slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn})), OnFatal: fatal,
	})
}

// live runs a peer and writes every kind of value that the store supports, a compaction, a Raft snapshot and log
// entries after the snapshot.
func live(ctx context.Context, dir string, s *store.Store) (err error) {
	n, err := open(dir, s, func(err error) { fmt.Fprintln(os.Stderr, "stored:", err); os.Exit(1) })
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, n.Close()) }()
	if err := n.Bootstrap(ctx); err != nil {
		return err
	}
	do := func(r *pb.InternalRaftRequest) {
		if err != nil {
			return
		}
		var res store.Result
		if res, err = n.Propose(ctx, r); err == nil {
			err = res.Err
		}
	}
	put := func(key string, round int, lease int64) {
		value := strings.Repeat(fmt.Sprintf("%s in round %d. ", key, round), 1+round*3)
		do(&pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte(key), Value: []byte(value), Lease: lease}})
	}
	if _, err := n.Grant(ctx, 7001, store.MaxLeaseTTL); err != nil {
		return err
	}
	for round := range 3 {
		for i := range 100 {
			put(fmt.Sprintf("/registry/things/%03d", i), round, 0)
		}
	}
	put("/leased/a", 0, 7001)
	put("/leased/b", 1, 7001)
	do(&pb.InternalRaftRequest{DeleteRange: &pb.DeleteRangeRequest{Key: []byte("/registry/things/090"), RangeEnd: []byte("/registry/things/095")}})
	do(&pb.InternalRaftRequest{Compaction: &pb.CompactionRequest{Revision: 180, Physical: true}})
	do(&pb.InternalRaftRequest{AuthRoleAdd: &pb.AuthRoleAddRequest{Name: "root"}})
	do(&pb.InternalRaftRequest{AuthRoleAdd: &pb.AuthRoleAddRequest{Name: "reader"}})
	do(&pb.InternalRaftRequest{AuthRoleGrantPermission: &pb.AuthRoleGrantPermissionRequest{Name: "reader",
		Perm: &authpb.Permission{PermType: authpb.Permission_READ, Key: []byte("/registry/"), RangeEnd: []byte("/registry0")}}})
	for user, role := range map[string]string{"root": "root", "ada": "reader"} {
		do(&pb.InternalRaftRequest{AuthUserAdd: &pb.AuthUserAddRequest{Name: user, HashedPassword: base64.StdEncoding.EncodeToString([]byte("hash of " + user))}})
		do(&pb.InternalRaftRequest{AuthUserGrantRole: &pb.AuthUserGrantRoleRequest{User: user, Role: role}})
	}
	do(&pb.InternalRaftRequest{AuthEnable: &pb.AuthEnableRequest{}})
	if err != nil {
		return err
	}
	if err := snapshotTaken(ctx, dir); err != nil {
		return err
	}
	for i := range 20 { // these are in the log alone
		put(fmt.Sprintf("/registry/late/%02d", i), 0, 0)
	}
	do(&pb.InternalRaftRequest{Txn: &pb.TxnRequest{
		Compare: []*pb.Compare{{Key: []byte("/registry/late/00"), Target: pb.Compare_VERSION, Result: pb.Compare_EQUAL, TargetUnion: &pb.Compare_Version{Version: 1}}},
		Success: []*pb.RequestOp{
			{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("/registry/late/00"), Value: []byte("by a transaction")}}},
			{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: []byte("/registry/late/01")}}},
		},
	}})
	return err
}

// snapshotTaken waits until the peer has written a snapshot of its own.
func snapshotTaken(ctx context.Context, dir string) error {
	for {
		if found, _ := filepath.Glob(filepath.Join(dir, "snapshots", "*")); len(found) > 0 {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("wait for a snapshot in %s: %w", dir, ctx.Err())
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// alone returns a self-signed TLS configuration for a single-peer cluster.
func alone(name string) (*tls.Config, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	c := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: name}, DNSNames: []string{name},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour), IsCA: true, BasicConstraintsValid: true}
	der, err := x509.CreateCertificate(rand.Reader, c, c, key.Public(), key)
	if err != nil {
		return nil, err
	}
	if c, err = x509.ParseCertificate(der); err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	pool.AddCert(c)
	return &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}, ClientCAs: pool, RootCAs: pool}, nil
}
