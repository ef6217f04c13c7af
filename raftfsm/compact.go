package raftfsm

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// snapState is what the snapshot loop knows of the last snapshot.
type snapState struct {
	index uint64
	size  int64
}

// snapshotter takes Raft snapshots and truncates the log.
type snapshotter struct {
	env     *nodeEnv
	fsm     *fsm
	storage *raftStorage
	raft    *raftServer

	snapped atomic.Pointer[snapState]
}

// run takes a snapshot when enough log was written since the last one. hashicorp/raft's own loop
// counts entries only, and not before its interval has passed, so that a peer that is restarted often
// would never truncate its log. Here the log found at the start counts as well.
func (sn *snapshotter) run() {
	var found snapState
	if snaps, err := sn.storage.snaps.List(); err == nil && len(snaps) > 0 {
		found = snapState{snaps[0].Index, snaps[0].Size}
	}
	sn.snapped.Store(&found)
	sn.storage.logs.written.Store(sn.logBytesSince(found.index))
	wait, lastAtStart := min(time.Second, sn.env.cfg.SnapshotInterval), sn.raft.LastIndex()
	for {
		select {
		case <-sn.env.stop:
			return
		case <-time.After(wait):
		}
		wait = sn.env.cfg.SnapshotInterval
		applied, _ := sn.fsm.applied()
		if applied < lastAtStart { // The first election or the replay of the log is still running.
			wait = min(time.Second, wait)
		}
		last := sn.snapped.Load()
		entries := applied - min(applied, last.index)
		bytes := sn.storage.logs.written.Load()
		if !sn.env.cfg.snapshotDue(entries, bytes, last.size) {
			continue
		}
		if err := sn.snapshotNow(entries, bytes); err != nil {
			if sn.env.stopping() {
				return
			}
			sn.env.log.Error("a snapshot failed; the log grows until one succeeds", "error", err)
			wait = 4 * sn.env.cfg.SnapshotInterval
		}
	}
}

// snapshotDue tells whether so many entries and bytes of log are worth writing a state of that size again. Both limits
// grow with the state: else the small entries of nodes' Leases would have a large one written all the time. The
// limit in bytes is a quarter of the state, because a restart replays a log more slowly than it loads a snapshot.
func (c *Config) snapshotDue(entries uint64, bytes, size int64) bool {
	times := max(1, float64(size)/float64(c.SnapshotBytes))
	return entries > 0 && (float64(entries) >= times*float64(c.SnapshotEntries) || bytes >= max(c.SnapshotBytes, size/4))
}

// logBytesSince is about how many bytes of entries follow index in the log. It reads few of them: all are
// about to be read to be applied.
func (sn *snapshotter) logBytesSince(index uint64) int64 {
	const samples = 64
	last, err := sn.storage.logs.LastIndex()
	if err != nil || last <= index {
		return 0
	}
	first, err := sn.storage.logs.FirstIndex()
	if err != nil {
		return 0
	}
	first = max(first, index+1)
	step := (last-first)/samples + 1
	var bytes int64
	for i := first; i <= last; i += step {
		var e raft.Log
		if sn.env.stopping() || sn.storage.logs.GetLog(i, &e) != nil {
			break
		}
		bytes += int64(len(e.Data)) * int64(min(step, last-i+1))
	}
	return bytes
}

// snapshotNow takes a snapshot and truncates the log to about TrailingBytes before it.
func (sn *snapshotter) snapshotNow(entries uint64, bytes int64) error {
	rc := sn.raft.ReloadableConfig()
	each := max(bytes/int64(max(entries, 1)), 64)
	rc.TrailingLogs = uint64(min(max(sn.env.cfg.TrailingBytes/each, 16), 10240))
	if err := sn.raft.ReloadConfig(rc); err != nil {
		return err
	}
	began := time.Now()
	before := sn.storage.logs.written.Load()
	err := sn.env.await(sn.raft.Snapshot())
	if errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return nil
	}
	if err != nil {
		return err
	}
	sn.env.metrics.snapshot.Observe(time.Since(began).Seconds())
	sn.storage.logs.written.Add(-before)
	snaps, err := sn.storage.snaps.List()
	if err != nil || len(snaps) == 0 {
		return err
	}
	sn.snapped.Store(&snapState{snaps[0].Index, snaps[0].Size})
	sn.env.log.Info("snapshot taken", "index", snaps[0].Index, "bytes", snaps[0].Size, "took", time.Since(began), "entries", entries)
	return nil
}
