package raftfsm

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// watermark is the content of the file Config.Mark: a lower bound on the progress of the Raft directory. A directory
// below its watermark was lost or restored from a copy.
//
// The watermark is written at every start, vote and clean shutdown, and periodically, but never on the write path. It
// is always written after the directory, so a crash cannot make the directory look stale.
type watermark struct {
	ID      PeerID `json:"id"`
	Cluster uint64 `json:"cluster,omitempty"` // 0 until it is known
	Boot    uint64 `json:"boot"`              // see identity
	Term    uint64 `json:"term"`
	// LastTerm and LastIndex identify an entry that is in the log on disk or has been applied.
	LastTerm  uint64 `json:"lastTerm"`
	LastIndex uint64 `json:"lastIndex"`
	// Others is the known progress of the other peers, which ask for it when they start; see rejoin.go.
	Others map[PeerID]peerProgress `json:"others,omitempty"`
}

func (m watermark) equal(o watermark) bool {
	return m.ID == o.ID && m.Cluster == o.Cluster && m.Boot == o.Boot && m.Term == o.Term && m.LastTerm == o.LastTerm && m.LastIndex == o.LastIndex && maps.Equal(m.Others, o.Others)
}

// progressIn returns the recorded progress of another peer in a cluster, whose ID is 0 if it is not known yet. A peer that
// has lost its directory keeps its watermark when it joins a restored cluster, where terms and indexes start again.
func (m watermark) progressIn(cluster uint64, id PeerID) peerProgress {
	if differentClusters(cluster, m.Cluster) {
		return peerProgress{}
	}
	return m.Others[id]
}

// differentClusters reports whether two cluster IDs are known and differ.
func differentClusters(a, b uint64) bool { return a != 0 && b != 0 && a != b }

// watermarkInterval is how far the watermark may lag behind the log. The lag matters only if the peer crashes and its
// directory is then rolled back to a point in the same run.
const watermarkInterval = 10 * time.Second

// raftDirState describes a Raft directory at the time it was opened.
type raftDirState struct {
	id        identity // before this run updated it
	clusterID uint64   // 0 if unknown
	term      uint64
	// lastTerm and lastIndex identify the last entry in the log or snapshot.
	lastTerm, lastIndex uint64
	logIncomplete       bool // see raftStorage.markLogIncomplete
}

func entryBefore(termA, indexA, termB, indexB uint64) bool {
	return termA < termB || termA == termB && indexA < indexB
}

// unrelatedTo reports whether the watermark belongs to a different peer or cluster than the directory.
func (h raftDirState) unrelatedTo(m watermark, self PeerID) bool {
	return m.ID != self ||
		m.Cluster != 0 && slices.Contains(h.id.Left, m.Cluster) || // the state was archived on purpose
		h.clusterID != 0 && h.clusterID != m.Cluster // a new cluster was created here
}

// staleReason explains why the directory is older than its watermark, or returns "" if it is not.
func (h raftDirState) staleReason(m watermark) string {
	switch {
	case h.lastIndex == 0:
		return "its raft directory is empty"
	case h.id.Boot < m.Boot:
		return "its raft directory is from an earlier start"
	case entryBefore(h.lastTerm, h.lastIndex, m.LastTerm, m.LastIndex):
		return fmt.Sprintf("its raft log ends at entry %d, but previously had entry %d", h.lastIndex, m.LastIndex)
	case h.term < m.Term:
		return fmt.Sprintf("its raft term is %d, but was previously %d", h.term, m.Term)
	}
	return ""
}

// watermarkStore maintains the watermark file. It writes nothing if Config.Mark is empty.
type watermarkStore struct {
	env          *nodeEnv
	fsm          *fsm
	storage      *raftStorage
	raft         *raftServer
	peers        *peerNetwork
	isPeerActive func() bool // reports whether this peer takes part in elections and quorums

	file *sealedFile

	mu              sync.Mutex
	current         watermark
	lastWriteTime   time.Time
	lastWriteFailed bool

	// currentMu is also held to change current. Status requests take only this lock, because mu is held across disk writes.
	currentMu sync.Mutex
}

// setCurrent replaces current. The caller holds mu.
func (m *watermarkStore) setCurrent(next watermark) {
	m.currentMu.Lock()
	defer m.currentMu.Unlock()
	m.current = next
}

// readWatermark reads Config.Mark. The watermark only helps to detect a stale directory, so a read error does not
// prevent a start.
func readWatermark(env *nodeEnv, files fileSystem) (*sealedFile, watermark) {
	file := &sealedFile{files: files, path: env.cfg.Mark}
	var stored watermark
	if file.path == "" {
		return file, stored
	}
	if _, err := file.read(&stored); err != nil && !errors.Is(err, fs.ErrNotExist) {
		env.log.Warn("cannot read the watermark that detects a stale raft directory; recreating it", "path", file.path, "error", err)
		return file, watermark{}
	}
	return file, stored
}

// checkDirStale explains why the directory is older than the watermark, or returns "" if it is not. onlyMember is true if the
// watermark lists no other peer. A watermark of a different peer or cluster is discarded.
func (m *watermarkStore) checkDirStale(dir raftDirState) (reason string, onlyMember bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if dir.unrelatedTo(m.current, m.env.id) {
		m.setCurrent(watermark{})
	}
	if m.current.ID != 0 {
		reason = dir.staleReason(m.current)
	}
	return reason, len(m.current.Others) == 0
}

// activateAndUpdate calls activate and then writes the watermark. It holds mu across both steps, so that a vote that activate
// makes possible waits in recordVote until this run's watermark exists.
func (m *watermarkStore) activateAndUpdate(activate func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	activate()
	m.writeCurrentStateLocked()
}

// write stores next as the watermark and logs only the first of consecutive failures. The caller holds mu.
func (m *watermarkStore) write(next watermark) {
	m.lastWriteTime = time.Now()
	if m.file.path == "" || next.equal(m.current) {
		return
	}
	defer m.storage.disk.beginKind(backgroundCall, "write the raft watermark")()
	err := m.file.store(next)
	if err == nil {
		m.setCurrent(next)
	}
	if failed := err != nil; failed != m.lastWriteFailed {
		m.lastWriteFailed = failed
		if failed {
			m.env.log.Warn("cannot write the raft watermark; a stale raft directory may go undetected at the next start", "path", m.file.path, "error", err)
		}
	}
}

// advanceIfPeerActive advances the watermark to the current state on disk, if this peer is active.
func (m *watermarkStore) advanceIfPeerActive() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.isPeerActive() {
		m.writeCurrentStateLocked()
	}
}

// writeCurrentStateLocked writes the current state as the watermark. The caller holds mu.
func (m *watermarkStore) writeCurrentStateLocked() {
	term, index, err := m.storage.lastDurableEntry()
	if err != nil || index == 0 {
		return // The log was just truncated.
	}
	// Until the FSM knows the cluster ID, keep the stored one. It says which cluster the progress in Others belongs to.
	cluster := cmp.Or(m.fsm.clusterID(), m.current.Cluster)
	next := watermark{ID: m.env.id, Cluster: cluster, Boot: m.env.boot, Term: m.raft.CurrentTerm(), LastTerm: term, LastIndex: index, Others: map[PeerID]peerProgress{}}
	for _, o := range m.raft.members() {
		if o.ID != m.env.id {
			next.Others[o.ID] = m.progressSinceStartup(o.ID).merge(m.current.progressIn(cluster, o.ID))
		}
	}
	m.write(next)
}

// recordVote records the term of a vote before the vote is granted.
func (m *watermarkStore) recordVote(term uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.current.ID != m.env.id || m.current.Boot != m.env.boot {
		return // This run has no watermark yet; advanceIfPeerActive will write it.
	}
	next := m.current
	next.Term = max(next.Term, term)
	m.write(next)
}

// beginTruncate is called before the log entries from lo onwards are removed. It locks the watermark until done is
// called.
func (m *watermarkStore) beginTruncate(lo uint64) (done func()) {
	m.mu.Lock()
	if m.current.LastIndex >= lo {
		next := m.current
		next.LastTerm, next.LastIndex = 0, 0
		m.write(next)
	}
	return m.mu.Unlock
}

func (m *watermarkStore) run() {
	tick := time.NewTicker(watermarkInterval / 10)
	defer tick.Stop()
	for {
		select {
		case <-m.env.stop:
			return
		case <-tick.C:
		}
		m.mu.Lock()
		due := m.current.Boot != m.env.boot || m.current.Cluster != m.fsm.clusterID() || len(m.current.Others) != max(0, len(m.raft.members())-1) || time.Since(m.lastWriteTime) >= watermarkInterval
		m.mu.Unlock()
		if due {
			m.advanceIfPeerActive()
		}
	}
}

// progressOf returns the progress of another peer, as observed in this run and in earlier runs, and the ID of the cluster
// in which it was observed. While the directory is empty, that is the watermark's cluster, which may have been replaced.
func (m *watermarkStore) progressOf(id PeerID) (progress peerProgress, cluster uint64) {
	cluster, progress = m.fsm.clusterID(), m.progressSinceStartup(id)
	m.currentMu.Lock()
	defer m.currentMu.Unlock()
	cluster = cmp.Or(cluster, m.current.Cluster)
	return progress.merge(m.current.progressIn(cluster, id)), cluster
}

// progressSinceStartup returns the progress of another peer, as observed since this peer started.
func (m *watermarkStore) progressSinceStartup(id PeerID) peerProgress {
	s := m.peers.trans.seenOf(raft.ServerID(id.String()))
	s.Boot = m.fsm.bootOf(id)
	return s
}
