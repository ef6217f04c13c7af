package raftfsm

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
)

// raftStorage owns the Raft directory: its lock, the log, the term and vote, and the snapshots. It needs neither Raft nor
// the network, so ReadOffline and BeginCluster use it on its own.
type raftStorage struct {
	env   *nodeEnv
	files fileSystem

	// openFiles sets these fields.
	fsm      *fsm
	disk     *diskWatch
	logs     *logStore
	snaps    *snapStore
	commands commandIndex // of the log at startup

	closers []func() error // in the order of opening
}

// loadClusterID reads the cluster ID from the log if no snapshot has it. Log entries are applied only after a leader
// confirms that they are committed. Until then, the peer would look empty, and a cluster that expects it would
// overwrite its log.
func (rs *raftStorage) loadClusterID() error {
	if rs.fsm.clusterID() != 0 {
		return nil
	}
	first, err := rs.logs.FirstIndex()
	if err != nil {
		return fmt.Errorf("read the raft log: %w", err)
	}
	last, err := rs.logs.LastIndex()
	if err != nil {
		return fmt.Errorf("read the raft log: %w", err)
	}
	for i := first; last > 0 && i <= last && rs.fsm.clusterID() == 0; i++ {
		e := &raft.Log{}
		if err := rs.logs.GetLog(i, e); err != nil {
			return fmt.Errorf("read entry %d of the raft log: %w", i, err)
		}
		if e.Type != raft.LogCommand {
			continue
		}
		records, err := openEntry(e.Data)
		if err == nil {
			err = eachRecord(records, func(r record) error {
				if r.kind == recClusterInit {
					return rs.fsm.initCluster(r.payload)
				}
				return nil
			})
		}
		if err != nil {
			return fmt.Errorf("read entry %d of the raft log: %w", i, err)
		}
	}
	return nil
}

// lastDurableEntry returns the last entry that is durable on this peer, in its log or its snapshot.
func (rs *raftStorage) lastDurableEntry() (term, index uint64, err error) {
	last, err := rs.logs.LogStore.LastIndex()
	if err != nil {
		return 0, 0, err
	}
	index, term = rs.fsm.applied()
	if last <= index {
		return term, index, nil
	}
	var e raft.Log
	if err := rs.logs.LogStore.GetLog(last, &e); err != nil {
		return 0, 0, err
	}
	return e.Term, last, nil
}

// lock creates the directory if needed and locks it against other processes.
func (rs *raftStorage) lock() error {
	dir, files := rs.env.cfg.Dir, rs.files
	for _, d := range []string{dir, filepath.Join(dir, walDir)} {
		if err := makeDir(files, d); err != nil {
			return diskHint(fmt.Errorf("create the raft directory: %w", err))
		}
	}
	f, err := os.OpenFile(filepath.Join(dir, lockFile), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return diskHint(fmt.Errorf("lock the raft directory: %w", err))
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		f.Close()
		return fmt.Errorf("raft directory %s is in use by another process (%v): stop it first (`systemctl status controld`)", dir, err)
	}
	rs.closers = append(rs.closers, f.Close)
	return nil
}

// openFiles opens the stores and returns the one for the term and vote. It loads the newest snapshot into state while
// it verifies the log.
func (rs *raftStorage) openFiles(state *fsm) (*voteStore, error) {
	dir, files := rs.env.cfg.Dir, rs.files
	rs.fsm, rs.disk = state, newDiskWatch(&rs.env.cfg, rs.env.fatal)
	if err := migrate(files, dir, rs.env.log); err != nil {
		return nil, err
	}
	bolt, err := openBoltStable(files, dir, rs.env.log)
	if err != nil {
		return nil, err
	}
	rs.closers = append(rs.closers, bolt.close)
	var stable raft.StableStore = bolt
	if rs.snaps, err = openSnapshots(files, dir, rs.env.log); err != nil {
		return nil, fmt.Errorf("open the snapshots in %s: %w", dir, err)
	}
	began := time.Now()
	type opened struct {
		wal *walLog
		err error
	}
	ch := make(chan opened, 1)
	size := segmentBytes
	if rs.env.cfg.faults.segment != 0 {
		size = rs.env.cfg.faults.segment
	}
	go func() {
		w, err := openWAL(filepath.Join(dir, walDir), files, size, newHLog(rs.env.log, "raft-wal"), rs.env.log)
		ch <- opened{w, err}
	}()
	snap, err := rs.loadSnapshot()
	read := time.Since(began)
	disk := <-ch
	if disk.err != nil {
		return nil, disk.err
	}
	rs.closers = append(rs.closers, disk.wal.close)
	if err != nil {
		return nil, err
	}
	rs.commands = disk.wal.commands
	var logs raft.LogStore = disk.wal
	if rs.env.cfg.faults.logs != nil {
		logs = rs.env.cfg.faults.logs(logs)
	}
	rs.logs = newLogStore(logs, rs.disk, rs.env.fatal)
	rs.logs.appended = func(took time.Duration) { rs.env.metrics.fsync.Observe(took.Seconds()) }
	if err := rs.checkLog(snap); err != nil {
		return nil, err
	}
	rs.env.log.Info("state on disk was read", "snapshot", snap, "snapshotTook", read, "took", time.Since(began))
	if rs.env.cfg.faults.stable != nil {
		stable = rs.env.cfg.faults.stable(stable)
	}
	return newVoteStore(monitoredStableStore{stable, rs.disk}, rs.env.fatal), nil
}

// loadSnapshot restores the newest undamaged snapshot and returns its index, or 0 if there is none. Raft could do this
// itself, but only after reading the log, and it would fall back to an older snapshot silently.
func (rs *raftStorage) loadSnapshot() (index uint64, err error) {
	snaps, err := rs.snaps.List()
	if err != nil {
		return 0, fmt.Errorf("list the snapshots in %s: %w", rs.env.cfg.Dir, err)
	}
	for _, s := range snaps {
		_, f, err := rs.snaps.open(s.ID)
		if err != nil {
			return 0, fmt.Errorf("open a snapshot: %w", err)
		}
		err = rs.fsm.Restore(f)
		if at, _ := rs.fsm.applied(); err == nil && at != s.Index {
			return 0, fmt.Errorf("snapshot %s says in %s that it ends at %d, and in %s at %d: remove this peer from the cluster, empty its directory and join it again", s.ID, snapMetaFile, s.Index, snapStateFile, at)
		}
		if err == nil {
			return s.Index, nil
		}
		rs.snaps.damaged(s.ID, err)
	}
	return 0, nil
}

// checkLog checks that the log continues the loaded snapshot, whose index is snap. It empties a log that ends before
// the snapshot.
func (rs *raftStorage) checkLog(snap uint64) error {
	first, err := rs.logs.FirstIndex()
	if err != nil {
		return fmt.Errorf("read the raft log: %w", err)
	}
	last, err := rs.logs.LastIndex()
	if err != nil {
		return fmt.Errorf("read the raft log: %w", err)
	}
	if to, bad := rs.snaps.damagedAfter(snap); to != 0 && (last < to || first > snap+1) {
		return fmt.Errorf("a snapshot is damaged, and the log in %s does not reach back to the one before: %w; if the cluster has other peers, remove this one, empty its directory and join it again; otherwise restore a snapshot", rs.env.cfg.Dir, bad)
	}
	if last == 0 {
		return nil
	}
	if snap > last {
		// The process ended between installing a snapshot and emptying the log. raft would now
		// append after a gap, which the log always rejects.
		rs.env.log.Info("the log ends before the snapshot: emptying it", "last", last, "snapshot", snap)
		return rs.logs.DeleteRange(first, last)
	}
	if first > snap+1 {
		return fmt.Errorf("the raft log in %s starts at %d, but the newest snapshot ends at %d: entries are missing; remove this peer from the cluster, empty its directory and join it again", rs.env.cfg.Dir, first, snap)
	}
	return nil
}

// closeFiles closes all files and releases the lock.
func (rs *raftStorage) closeFiles() {
	for i := len(rs.closers) - 1; i >= 0; i-- {
		if err := rs.closers[i](); err != nil {
			rs.env.log.Warn("cannot close a file in the raft directory", "error", err)
		}
	}
	rs.closers = nil
}

// monitoredStableStore reports writes to the stable store to the diskWatch.
type monitoredStableStore struct {
	raft.StableStore
	disk *diskWatch
}

func (w monitoredStableStore) Set(k, v []byte) error {
	defer w.disk.begin("write the raft term or vote")()
	return w.StableStore.Set(k, v)
}

func (w monitoredStableStore) SetUint64(k []byte, v uint64) error {
	defer w.disk.begin("write the raft term or vote")()
	return w.StableStore.SetUint64(k, v)
}
