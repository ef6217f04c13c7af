package raftfsm

import (
	"context"
	"errors"
	"maps"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// maxHeartbeatInterval keeps heartbeats frequent enough for followers that have a shorter timeout than the leader.
const maxHeartbeatInterval = 250 * time.Millisecond

// peerLink is the probe and the heartbeat sender for one other member.
type peerLink struct {
	address    string // in the Raft configuration; guarded by peerLinks.mu
	probe      peerProbe
	heartbeats chan uint64 // the term of the next heartbeat
	close      context.CancelFunc
}

// peerLinks keeps a peerLink for each other member.
type peerLinks struct {
	env   *nodeEnv
	raft  *raftServer
	peers *peerNetwork

	mu   sync.Mutex
	byID map[PeerID]*peerLink
}

// sync opens and closes links to match the Raft configuration.
func (l *peerLinks) sync() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range l.raft.GetConfiguration().Configuration().Servers {
		id, err := ParsePeerID(string(s.ID))
		if link := l.byID[id]; link != nil && link.address != string(s.Address) {
			l.peers.streams.onAddressChange(id, link.address, string(s.Address))
			link.address = string(s.Address)
		}
		if err != nil || id == l.env.id || l.byID[id] != nil {
			continue
		}
		ctx, cancel := context.WithCancel(l.env.ctx)
		dial := func(ctx context.Context) (net.Conn, error) { return l.peers.dialRPC(ctx, id) }
		link := &peerLink{address: string(s.Address), probe: peerProbe{env: l.env, dial: dial}, heartbeats: make(chan uint64, 1), close: cancel}
		l.byID[id] = link
		l.env.wg.Go(func() { link.probe.run(ctx) })
		l.env.wg.Go(func() { l.runHeartbeats(ctx, id, link.heartbeats) })
	}
	maps.DeleteFunc(l.byID, func(id PeerID, link *peerLink) bool {
		_, member := l.raft.server(id)
		if !member {
			link.close()
		}
		return !member
	})
}

// probe returns the probe of a member, or nil.
func (l *peerLinks) probe(id PeerID) *peerProbe {
	l.mu.Lock()
	defer l.mu.Unlock()
	if link := l.byID[id]; link != nil {
		return &link.probe
	}
	return nil
}

// sendHeartbeats queues a heartbeat for each member. The library's own heartbeats follow its long timeout, and are too
// rare for failure detection.
func (l *peerLinks) sendHeartbeats(term uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, link := range l.byID {
		select {
		case link.heartbeats <- term:
		default:
		}
	}
}

func (l *peerLinks) runHeartbeats(ctx context.Context, id PeerID, terms <-chan uint64) {
	header := l.raft.rpcHeader()
	for {
		var err error
		select {
		case <-ctx.Done():
			return
		case term := <-terms:
			if s, ok := l.raft.server(id); ok && l.raft.leadsIn(term) {
				request := raft.AppendEntriesRequest{RPCHeader: header, Term: term}
				err = l.peers.trans.sendAppendEntries(s.ID, s.Address, &request, &raft.AppendEntriesResponse{})
			}
		}
		// Failures are not logged, because the library logs those of its own heartbeats.
		if errors.Is(err, errNotSent) {
			select {
			case <-ctx.Done():
			case <-time.After(2 * maxHeartbeatInterval):
			}
		}
	}
}
