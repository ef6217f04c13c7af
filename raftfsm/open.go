package raftfsm

import (
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
)

const (
	walDir   = "wal"
	lockFile = "lock"
)

// Open opens or makes the state in Config.Dir, listens, and starts the peer. A peer without state waits
// to be bootstrapped or added. On an error nothing is left running, listening or locked.
func Open(cfg Config) (*Node, error) {
	if err := cfg.complete(); err != nil {
		return nil, err
	}
	if err := cfg.faultpoints(); err != nil {
		return nil, err
	}
	env := newNodeEnv(cfg)
	files := newOSFiles()
	if cfg.faults.files != nil {
		files = cfg.faults.files(files)
	}
	n := &Node{env: env, storage: &raftStorage{env: env, files: files}}
	if err := n.open(); err != nil {
		if n.peers != nil {
			n.peers.closeAfterFailedOpen()
		}
		n.env.cancel()
		n.env.metrics.unregister(n.env.cfg.Registerer)
		n.storage.closeFiles()
		return nil, fmt.Errorf("raftfsm: %w", err)
	}
	n.start()
	n.env.log.Info("peer started", "id", n.env.id.String(), "listen", n.peers.streams.ln.Addr().String(), "advertise", cfg.AdvertisePeer, "lastIndex", n.raft.LastIndex())
	return n, nil
}

func (n *Node) open() error {
	cfg, files := &n.env.cfg, n.storage.files
	if err := n.storage.lock(); err != nil {
		return err
	}
	if err := finishReplace(files, cfg.Dir); err != nil {
		return diskHint(err)
	}
	id, err := readIdentity(cfg.Dir)
	if err != nil {
		return err
	}
	switch {
	case id.ID == 0 && cfg.ID == 0:
		id.ID = PeerID(randomID())
	case id.ID == 0:
		id.ID = cfg.ID
	case cfg.ID != 0 && cfg.ID != id.ID:
		return fmt.Errorf("directory %s belongs to peer %v, not %v: use the directory and the certificate of one peer", cfg.Dir, id.ID, cfg.ID)
	}
	had := raftDirState{id: id}
	n.env.id = id.ID
	markFile, stored := readWatermark(n.env, files)
	if stored.ID == id.ID {
		id.Boot = max(id.Boot, stored.Boot)
	}
	n.env.boot = id.nextBoot(cfg.faults.clock()).Boot
	n.wireComponents(markFile, stored, id.Left)
	// The port comes before the log: a second daemon must not get to touch the files.
	if err := n.peers.listen(id.Left, n.serve, n.splitBrain.handleReplaceRequest); err != nil {
		return err
	}
	stable, err := n.storage.openFiles(n.fsm)
	if err != nil {
		return diskHint(err)
	}
	stable.voted = func(term uint64) {
		n.watermark.recordVote(term)
		n.detector.campaign.onVote(term)
	}
	n.storage.logs.cutting = n.watermark.beginTruncate
	if err := errors.Join(n.storage.loadClusterID(), n.splitBrain.loadYield()); err != nil {
		return err
	}
	n.uptime.load()
	if had.term, err = stable.GetUint64([]byte(keyCurrentTerm)); err != nil && err.Error() != errNotFound.Error() {
		return fmt.Errorf("read the raft term: %w", err)
	}
	if had.lastTerm, had.lastIndex, err = n.storage.lastDurableEntry(); err != nil {
		return fmt.Errorf("read the end of the raft log: %w", err)
	}
	had.clusterID, had.logIncomplete = n.fsm.clusterID(), exists(incompleteMarkerPath(cfg.Dir))
	n.rejoin.setInitialState(had)
	if s, _ := n.rejoin.currentState(); s == stateStale && !had.logIncomplete {
		if err := n.storage.markLogIncomplete(); err != nil {
			return diskHint(err)
		}
	}
	if err := writeIdentity(files, cfg.Dir, identity{ID: n.env.id, Boot: n.env.boot, Left: id.Left}); err != nil {
		return diskHint(err)
	}
	if err := n.startRaft(&startupLog{logStore: n.storage.logs, commands: n.storage.commands, last: had.lastIndex}, stable); err != nil {
		return err
	}
	if err := n.env.metrics.register(n, cfg.Registerer); err != nil {
		close(n.env.stop)
		_ = n.raft.Shutdown().Error() // The registration error is the one to report.
		return err
	}
	n.peers.streams.begin()
	return nil
}

// diskHint adds the next step to errors that people meet.
func diskHint(err error) error {
	switch {
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return fmt.Errorf("%w: free some space and start again", err)
	case errors.Is(err, os.ErrPermission):
		return fmt.Errorf("%w: the directory must belong to the user that runs this program (chown -R it)", err)
	case errors.Is(err, syscall.EROFS):
		return fmt.Errorf("%w: the file system is mounted read-only; check the disk and the kernel log", err)
	}
	return err
}

func (n *Node) startRaft(logs *startupLog, stable raft.StableStore) error {
	cfg := &n.env.cfg
	layer := &raftLayer{streams: n.peers.streams, peerAt: n.raft.peerByAddress}
	nt := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: layer, MaxPool: maxPooledConnections, MaxRPCsInFlight: raft.DefaultMaxRPCsInFlight,
		Timeout: max(rpcTimeout, 2*cfg.ElectionTimeout), Logger: newHLog(n.env.log, "raft-net"),
	})
	n.peers.trans = newTransport(nt, n.storage.disk)
	n.peers.trans.roundTrip, n.peers.trans.sendFailures = n.env.metrics.roundTrip, n.env.metrics.sendFailures
	n.peers.trans.role = func() (uint64, raft.RaftState) { return 0, raft.Shutdown } // until raft exists
	n.peers.trans.takes, n.peers.trans.part = n.rejoin.filterRPC, n.rejoin.waitActive
	n.peers.trans.onStart, n.peers.trans.onHeartbeat = logs.endScan, n.detector.onHeartbeat
	n.peers.trans.onPreVoteRequest = n.detector.campaign.onPreVoteRequest
	n.peers.trans.replicatesTo, n.peers.trans.heartbeatTimeout = n.raft.replicatesTo, cfg.HeartbeatTimeout
	rc := raft.DefaultConfig()
	rc.LocalID = raft.ServerID(n.env.id.String())
	rc.HeartbeatTimeout, rc.ElectionTimeout = n.rejoin.raftTimeoutsForState()
	rc.LeaderLeaseTimeout = cfg.libraryTimeout()
	// It is how long a peer that has come back waits for the log in a cluster without writes, and how often followers are
	// woken there beside the heartbeats. Of commits nudge.go tells them promptly.
	rc.CommitTimeout = min(max(50*time.Millisecond, cfg.HeartbeatTimeout/2), 500*time.Millisecond)
	if cfg.faults.commitTimeout != 0 {
		rc.CommitTimeout = cfg.faults.commitTimeout
	}
	rc.MaxAppendEntries = 64
	rc.BatchApplyCh = true
	rc.ShutdownOnRemove = false
	rc.NoLegacyTelemetry = true
	rc.NoSnapshotRestoreOnStart = true // loadSnapshot did
	rc.Logger = newHLog(n.env.log, "raft")
	// Snapshots are taken by the snapshotter, which counts bytes as well and also serves short runs.
	rc.SnapshotInterval = 24 * time.Hour
	rc.SnapshotThreshold = 1 << 62
	rc.TrailingLogs = 1024
	ready := make(chan struct{})
	n.peers.trans.role = func() (uint64, raft.RaftState) {
		select {
		case <-ready:
			return n.raft.CurrentTerm(), n.raft.State()
		default:
			return 0, raft.Shutdown
		}
	}
	n.peers.trans.commitCap = n.storage.logs.commitCap
	n.storage.logs.leading = func() bool {
		select {
		case <-ready:
			return n.raft.State() == raft.Leader
		default:
			return false
		}
	}
	// An append that fails makes raft step down, and this is one.
	n.storage.logs.onFailed = func() { n.raft.Barrier(time.Second) }
	r, err := raft.NewRaft(rc, n.fsm, logs, stable, n.storage.snaps, n.peers.trans)
	if err != nil {
		return fmt.Errorf("start raft on %s: %w", cfg.Dir, err)
	}
	n.raft.Raft = r
	close(ready)
	close(n.fsm.ready)
	return nil
}
