package controlplane

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"k8s.io/component-base/metrics/legacyregistry"

	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/raftfsm"
	"github.com/tripod-cluster/tripod/store"
)

// open opens the store and starts raft.
func (p *Peer) open() error {
	id, err := raftfsm.ParsePeerID(p.id.ID)
	if err != nil {
		return fmt.Errorf("identity: %w", err)
	}
	reg := prometheus.NewRegistry()
	p.metrics = reg
	// The API server's /metrics shows them, and what runs in a term of leadership.
	legacyregistry.RawMustRegister(reg, &p.termMetrics)
	p.store = store.New(store.Options{})
	p.node, err = raftfsm.Open(raftfsm.Config{
		Dir: filepath.Join(p.cfg.StateDir, "raft"), Mark: filepath.Join(p.cfg.StateDir, "raft.mark"), Member: p.id.Phase == peer.PhaseMember,
		ID: id, Name: p.id.Name, Store: p.store,
		ListenPeer: hostPort(p.cfg.ListenAddress, p.cfg.PeerPort), AdvertisePeer: hostPort(p.id.Address, p.cfg.PeerPort),
		TLS:        p.peerTLS,
		ClientURLs: []string{"https://" + hostPort(p.id.Address, p.cfg.EtcdPort)},
		APIURLs:    []string{"https://" + hostPort(p.id.Address, p.cfg.APIPort)},
		Version:    p.version, Logger: p.plain, Registerer: reg, OnFatal: p.fatal,
		HeartbeatTimeout: time.Duration(p.cfg.ElectionTimeout),
	})
	if err != nil {
		return err
	}
	p.sync.readIndex = p.node.ReadIndex
	// One limit for both front doors: a client that fills the store is refused
	// before the store outgrows the memory of every peer.
	p.writes = store.WithQuota(p.node, p.store, storeQuota, uint64(id))
	if err := p.openBackups(reg); err != nil {
		p.node.Close()
		return err
	}
	p.openSupply()
	reg.MustRegister(p.supplyMetrics()...)
	p.authorities = p.newAuthorities()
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
