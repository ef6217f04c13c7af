package controlplane

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"runtime"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tripod-cluster/tripod/controlplane/internal/readiness"
	"github.com/tripod-cluster/tripod/controlplane/internal/storespace"
	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/internal/heap"
	"github.com/tripod-cluster/tripod/internal/host/hostport"
	"github.com/tripod-cluster/tripod/raftfsm"
	"github.com/tripod-cluster/tripod/store"
)

// openStore opens the store and starts Raft. raftLog must not carry the peer's name, which Raft adds itself.
func (p *Peer) openStore(reg prometheus.Registerer, raftLog *slog.Logger) error {
	id, err := raftfsm.ParsePeerID(p.id.ID)
	if err != nil {
		return fmt.Errorf("identity: %w", err)
	}
	if p.addresses, err = p.openAddressState(); err != nil {
		return err
	}
	if err := p.addresses.CheckNotReplaced(context.Background(), p.answersAt); err != nil {
		return err
	}
	p.store = store.New(store.Options{})
	memory := &storespace.MemoryMonitor{
		Process: storespace.Process{Live: heap.Live, Capacity: heap.MemoryCapacity, Collect: runtime.GC},
		Store:   p.store, Self: id, Name: p.id.Name, Log: p.log,
		Status: func(ctx context.Context) raftfsm.Status { return p.node.Status(ctx) },
	}
	reg.MustRegister(memory.Metrics()...)
	p.guard.Memory = memory
	p.node, err = raftfsm.Open(raftfsm.Config{
		Dir: filepath.Join(p.cfg.StateDir, "raft"), Mark: filepath.Join(p.cfg.StateDir, "raft.mark"), Member: p.id.Phase == peer.PhaseMember,
		ID: id, Name: p.id.Name, Store: p.store, Memory: memory.Local,
		ListenPeer: hostport.Join(p.cfg.PeerAddress(), p.cfg.PeerPort), AdvertisePeer: hostport.Join(p.id.Address, p.cfg.PeerPort),
		TLS:        p.hostCerts().PeerTLS,
		ClientURLs: p.cfg.EtcdURLs(p.id.Address),
		APIURLs:    []string{"https://" + hostport.Join(p.id.Address, p.cfg.APIPort)},
		Version:    p.version, Logger: raftLog, Registerer: reg, OnFatal: p.fatal,
		HeartbeatTimeout: time.Duration(p.cfg.ElectionTimeout), AlternateAddresses: p.addresses.AlternateAddresses, OnExchange: p.addresses.HandleExchange,
	})
	if err != nil {
		return err
	}
	p.storeSync = &readiness.StoreSync{ReadIndex: p.node.ReadIndex}
	p.space = storespace.Manager{Store: p.store, Proposer: p.node, Self: id, Members: p.node.Members, Quota: storespace.QuotaFor(heap.MemoryCapacity()), Memory: memory, Log: p.log}
	// The etcd API and the Kubernetes API share one quota, which rejects writes before the store outgrows the peers' memory.
	p.writes = store.WithQuota(p.node, p.store, p.space.Quota, uint64(id))
	return nil
}

// bootstrap makes the first peer of a new cluster its first member.
func (p *Peer) bootstrap(ctx context.Context) error {
	// A former member without Raft state has lost its data, and must not bootstrap a new cluster.
	if !p.id.First || p.id.Phase != peer.PhaseInit {
		return nil
	}
	if err := p.node.Bootstrap(ctx); err != nil && !errors.Is(err, raftfsm.ErrBootstrapped) {
		return err
	}
	return nil
}
