package raftfsm

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"
)

var errTransferTarget = errors.New("that peer did not take over in time")

// transferTo holds new writes, waits until the target has the whole log, and tells it to start an election. It returns
// nil when this peer's term has ended, and gives up when the target has failed by the failure detector's rules.
//
// The library's own transfer cannot be cancelled, and would hold the writes for its long fallback timeout.
func (ms *membership) transferTo(ctx context.Context, target Member) error {
	if !ms.prop.paused.CompareAndSwap(false, true) {
		return raft.ErrLeadershipTransferInProgress
	}
	defer ms.prop.kick()
	defer ms.prop.paused.Store(false)

	id, term, began := raft.ServerID(target.ID.String()), ms.raft.CurrentTerm(), time.Now()
	timeout, interval := ms.env.cfg.ElectionTimeout, time.Millisecond
	requested, response := false, make(chan error, 1)
	for ms.raft.leadsIn(term) {
		if log := ms.peers.trans.seenOf(id); !requested && ms.prop.drained() && log.LastTerm == term && log.LastIndex >= ms.raft.LastIndex() {
			requested = true
			go func() {
				request := raft.TimeoutNowRequest{RPCHeader: ms.raft.rpcHeader()}
				response <- ms.peers.trans.TimeoutNow(id, raft.ServerAddress(target.PeerAddr), &request, &raft.TimeoutNowResponse{})
			}()
		}
		if waited := time.Since(began); waited >= timeout/2 {
			interval = ms.detector.pollInterval()
			busy := ms.detector.mayBeBusy(target.ID, time.Now(), began, func(s peerState) bool { return !s.DiskStalled && !s.Apart })
			if !busy && waited >= timeout {
				return errTransferTarget
			}
		}
		select {
		case err := <-response:
			if err != nil {
				return err
			}
		case <-time.After(interval):
		case <-ctx.Done():
			return ctx.Err()
		case <-ms.env.stop:
			return ErrStopped
		}
	}
	return nil
}

// betterSuccessor prefers a peer with disk space, then one with a fast disk, and then the one that has applied more.
func betterSuccessor(a, b PeerStatus) bool {
	switch {
	case a.DiskFull != b.DiskFull:
		return b.DiskFull
	case a.DiskSlow != b.DiskSlow:
		return b.DiskSlow
	}
	return a.Applied > b.Applied
}
