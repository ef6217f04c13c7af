package raftfsm

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// A refused nudge is sent again after nudgeAgain, then after twice that, and so on up to nudgeLast.
const (
	nudgeAgain = time.Millisecond
	nudgeLast  = 2 * time.Second
)

// A commit that follows the previous one within burstGap is part of a burst. Its nudges wait for nudgeDelay.
const (
	burstGap   = 10 * time.Millisecond
	nudgeDelay = 2 * time.Millisecond
)

// nudger tells followers promptly what was committed. raft tells them with the next entries, or when
// Config.CommitTimeout has passed: tens of milliseconds by which a follower's own proposals would be answered
// late, and its watchers told late, whenever there is little else to replicate.
//
// What it sends is raft's own empty AppendEntries, of the term of the entry it is about, with that entry as the
// previous one and as the commit index. As the entry is committed in that term this is true whoever leads by the
// time it arrives; a follower whose log does not hold the entry refuses, and nothing happens.
//
// In a burst, the next entry usually carries the commit index within nudgeDelay, which saves up to half of the messages.
// The nudge is never delayed for a follower that has a write or a linearizable read waiting for the commit.
type nudger struct {
	env   *nodeEnv
	raft  *raftServer
	peers *peerNetwork

	mu          sync.Mutex
	gap, delay  time.Duration // burstGap and nudgeDelay, except in tests
	index       uint64
	term        uint64
	committedAt time.Time
	dueForAll   uint64            // the highest index whose nudges no longer wait
	awaited     map[PeerID]uint64 // the highest index that a follower's requests wait for; may be above index
	timer       *time.Timer       // calls endDelay
	busy        map[PeerID]bool
}

// committed is called when the entries up to index were applied. proposers are the other peers with records in them.
func (d *nudger) committed(index, term uint64, proposers []PeerID) {
	if !d.raft.leadsIn(term) {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	inBurst := time.Since(d.committedAt) < d.gap
	d.index, d.term, d.committedAt = index, term, time.Now()
	for _, id := range proposers {
		d.awaited[id] = max(d.awaited[id], index)
	}
	switch {
	case !inBurst:
		d.dueForAll = index
	case d.timer == nil:
		d.timer = time.AfterFunc(d.delay, d.endDelay)
	default:
		d.timer.Reset(d.delay)
	}
	d.sendDue()
}

// onReadIndex is called when a follower was given index for a linearizable read, which now waits for that commit.
func (d *nudger) onReadIndex(follower PeerID, index uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if index > d.awaited[follower] {
		d.awaited[follower] = index
		d.sendDue()
	}
}

// endDelay sends the nudges that no later entry has made unnecessary.
func (d *nudger) endDelay() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.dueForAll = d.index
	d.sendDue()
}

// isDue reports whether a follower needs a nudge now. The caller holds mu.
func (d *nudger) isDue(id PeerID, sid raft.ServerID) bool {
	return d.peers.trans.toldCommit(sid, d.term) < min(d.index, max(d.dueForAll, d.awaited[id]))
}

// sendDue starts the nudges that are due. The caller holds mu.
func (d *nudger) sendDue() {
	if !d.raft.leadsIn(d.term) {
		return
	}
	for _, s := range d.raft.GetConfiguration().Configuration().Servers {
		id, err := ParsePeerID(string(s.ID))
		if err != nil || id == d.env.id || d.busy[id] || !d.isDue(id, s.ID) || !d.peers.trans.inTouch(s.ID, d.env.cfg.HeartbeatTimeout) {
			continue
		}
		d.busy[id] = true
		go d.tell(id, s.Address)
	}
}

// tell tells one follower until it knows what is committed, and gives up, for raft's own replication to see to it, when it
// cannot be reached. A follower refuses what it does not have yet: the request overtook the entry on another connection,
// or the follower's disk is the slowest.
func (d *nudger) tell(id PeerID, addr raft.ServerAddress) {
	sid := raft.ServerID(id.String())
	pause := nudgeAgain
	for {
		d.mu.Lock()
		index, term := d.index, d.term
		if !d.isDue(id, sid) || d.env.stopping() || pause > nudgeLast {
			d.busy[id] = false
			d.mu.Unlock()
			return
		}
		d.mu.Unlock()
		self := []byte(d.env.cfg.AdvertisePeer)
		req := raft.AppendEntriesRequest{
			RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(d.env.id.String()), Addr: self},
			Term:      term, Leader: self,
			PrevLogEntry: index, PrevLogTerm: term, LeaderCommitIndex: index,
		}
		var resp raft.AppendEntriesResponse
		err := d.peers.trans.sendAppendEntries(sid, addr, &req, &resp)
		switch {
		case err == nil && resp.Success:
			pause = nudgeAgain
		case err == nil && resp.Term == term:
			select {
			case <-time.After(pause):
			case <-d.env.stop:
			}
			pause *= 2
		default:
			d.mu.Lock()
			d.busy[id] = false
			d.mu.Unlock()
			return
		}
	}
}
