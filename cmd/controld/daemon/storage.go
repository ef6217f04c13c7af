package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"runtime"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/controlplane/localapi"
	"github.com/tripod-cluster/tripod/controlplane/operations"
	"github.com/tripod-cluster/tripod/controlplane/readiness"
	"github.com/tripod-cluster/tripod/controlplane/storespace"
	readdresspeer "github.com/tripod-cluster/tripod/features/readdress/peer"
	"github.com/tripod-cluster/tripod/internal/heap"
	"github.com/tripod-cluster/tripod/internal/host/hostport"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/raftfsm"
	"github.com/tripod-cluster/tripod/store"
)

// openStore opens the store, starts Raft and completes p.local. raftLog must not carry the peer's name, which Raft adds itself.
func (p *Peer) openStore(reg prometheus.Registerer, raftLog *slog.Logger) error {
	id, err := raftfsm.ParsePeerID(p.local.Identity.ID)
	if err != nil {
		return fmt.Errorf("identity: %w", err)
	}
	if p.addresses, err = readdresspeer.Open(p.local.Config.StateDir, p.local.Identity); err != nil {
		return err
	}
	if err := p.addresses.CheckNotReplaced(context.Background(), p.answersAt); err != nil {
		return err
	}
	p.local.Store = store.New(store.Options{})
	memory := &storespace.MemoryMonitor{
		Process: storespace.Process{Live: heap.Live, Capacity: heap.MemoryCapacity, Collect: runtime.GC},
		Store:   p.local.Store, Self: id, Name: p.local.Identity.Name, Log: p.local.Log,
		Status: func(ctx context.Context) raftfsm.Status { return p.local.Raft.Status(ctx) },
	}
	p.guard.Memory = memory
	p.local.Raft, err = raftfsm.Open(raftfsm.Config{
		Dir: filepath.Join(p.local.Config.StateDir, "raft"), Mark: filepath.Join(p.local.Config.StateDir, "raft.mark"), Member: p.local.Identity.Phase == peer.PhaseMember,
		ID: id, Name: p.local.Identity.Name, Store: p.local.Store, Memory: memory.Local,
		ListenPeer: hostport.Join(p.local.Config.PeerAddress(), p.local.Config.PeerPort), AdvertisePeer: hostport.Join(p.local.Identity.Address, p.local.Config.PeerPort),
		TLS:        p.hostCerts().PeerTLS,
		ClientURLs: p.local.Config.EtcdURLs(p.local.Identity.Address),
		APIURLs:    []string{"https://" + hostport.Join(p.local.Identity.Address, p.local.Config.APIPort)},
		Version:    p.local.Version, Logger: raftLog, Registerer: reg, OnFatal: p.fatal,
		HeartbeatTimeout: time.Duration(p.local.Config.ElectionTimeout), AlternateAddresses: p.addresses.AlternateAddresses, OnExchange: p.addresses.HandleExchange,
	})
	if err != nil {
		return err
	}
	p.local.Sync = &readiness.StoreSync{ReadIndex: p.local.Raft.ReadIndex}
	p.space = storespace.Manager{Store: p.local.Store, Proposer: p.local.Raft, Self: id, Members: p.local.Raft.Members, Quota: storespace.QuotaFor(heap.MemoryCapacity()), Memory: memory, Log: p.local.Log}
	// The etcd API and the Kubernetes API share one quota, which rejects writes before the store outgrows the peers' memory.
	p.local.Records = records.Store{Local: p.local.Store, Proposer: store.WithQuota(p.local.Raft, p.local.Store, p.space.Quota, uint64(id))}
	p.local.Operations = &operations.Registry{Self: p.local.Identity.Name, Records: p.local.Records, Raft: p.local.Raft, Sources: feature.Operations{}}
	p.local.Readiness = readiness.NewTracker(p.local.Raft, p.local.Sync, p.local.Config.PeerPort, p.local.Log)
	p.api = &localapi.Handle{Waiting: p.local.Readiness.Waiting}
	p.local.API = p.api
	return nil
}

// bootstrap makes the first peer of a new cluster its first member.
func (p *Peer) bootstrap(ctx context.Context) error {
	// A former member without Raft state has lost its data, and must not bootstrap a new cluster.
	if !p.local.Identity.First || p.local.Identity.Phase != peer.PhaseInit {
		return nil
	}
	if err := p.local.Raft.Bootstrap(ctx); err != nil && !errors.Is(err, raftfsm.ErrBootstrapped) {
		return err
	}
	return nil
}
