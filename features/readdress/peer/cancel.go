package peer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/features/readdress/addressmap"
	"github.com/tripod-cluster/tripod/features/readdress/readdressapi"
)

// cancelSuffix follows the ID of a move in the ID of its cancellation, which is a move in the opposite direction. The link
// is not a field, because stored histories and peers of 0.2.0 have it in this form.
const cancelSuffix = "-cancel"

func (m move) cancellationID() string { return m.ID + cancelSuffix }

func (m move) isCancellation() bool { return strings.HasSuffix(m.ID, cancelSuffix) }

func (m move) reverseMapping() addressmap.Mapping {
	return slices.Concat(m.ReverseExceptions, m.Mapping.Reverse())
}

// cancellation returns the move that undoes m, also on the peers that have joined since.
func (m move) cancellation(peers []peerView) move {
	c := move{ID: m.cancellationID(), Mapping: m.reverseMapping(), Peers: map[string]transition{}, VIP: transition{From: m.VIP.To, To: m.VIP.From}}
	for _, p := range peers {
		c.Peers[p.id] = transition{From: p.Address, To: c.Mapping.Translate(p.Address)}
	}
	for id, t := range m.Peers {
		c.Peers[id] = transition{From: t.To, To: t.From}
	}
	return c
}

// cancel needs no quorum, and may be repeated.
func (s *Service) cancel(ctx context.Context) (readdressapi.ReaddressStatus, error) {
	peers := s.exchange(ctx, s.State.get().History.last().reverseMapping())
	record, _, err := readProgress(s.Records)
	if err != nil {
		return readdressapi.ReaddressStatus{}, err
	}
	before := s.State.get().History
	next, err := before.cancelled(peers, record)
	if err != nil {
		return readdressapi.ReaddressStatus{}, err
	}
	status := readdressapi.ReaddressStatus{Phase: readdressapi.ReaddressNone, Cancelled: true}
	if len(next.Moves) >= len(before.Moves) {
		s.fillInNames(ctx, peers)
		status = statusOf(next.last(), peers, record)
	}
	status.Notes, err = s.publish(ctx, next)
	return status, err
}

// cancelled returns the history in which the last move is cancelled, together with the moves before it that a majority of
// the peers has not applied. A plan that no peer can have started is simply removed.
func (h history) cancelled(peers []peerView, record progress) (history, error) {
	last, next := h.last(), h
	switch {
	case last.ID == "":
		return h, errors.New("there is no address change to cancel")
	case last.isCancellation():
	case !last.mayHaveStarted(peers):
		return h.withoutLast(), nil
	case last.isComplete(peers, record):
		return h, fmt.Errorf("the last address change has taken effect: to move back, run `controld readdress %s`", strings.Join(last.Mapping.Reverse().Strings(), " "))
	}
	for _, m := range slices.Backward(h.Moves) {
		if m.isCancellation() || slices.Contains(idsOf(h.Moves), m.cancellationID()) {
			continue
		}
		if m.ID != last.ID && !m.pendingOnMajority(peers) {
			break
		}
		next = next.with(m.cancellation(peers))
	}
	return next, nil
}

// mayHaveStarted assumes that a peer that does not answer has moved.
func (m move) mayHaveStarted(peers []peerView) bool {
	return m.started(peers) || slices.ContainsFunc(peers, func(p peerView) bool { return p.err != nil && m.Peers[p.id].changes() })
}

// awaitsPeer reports whether a peer is known not to have applied the move, or is last known at its old address.
func (m move) awaitsPeer(peers []peerView) bool {
	return slices.ContainsFunc(peers, func(p peerView) bool {
		t := m.Peers[p.id]
		return p.hasPending(m) || t.changes() && p.raftAddress == t.From
	})
}

func (m move) pendingOnMajority(peers []peerView) bool {
	return isMajority(peers, func(p peerView) bool { return p.hasPending(m) })
}

func (p peerView) hasPending(m move) bool { return p.err == nil && !slices.Contains(p.Applied, m.ID) }

// isComplete keeps a stray cancellation from undoing a change of long ago. The cancellation of a move that changes no peer
// would take effect at once, so a node that stays off does not keep such a move open.
func (m move) isComplete(peers []peerView, record progress) bool {
	if m.awaitsPeer(peers) || record.ObjectsProblem != "" {
		return false
	}
	workRemains := len(record.Nodes) > 0 || !slices.Contains(record.ObjectsUpdated, m.ID)
	return !slices.ContainsFunc(peers, func(p peerView) bool {
		t := m.Peers[p.id]
		return t.changes() && (workRemains || p.hasOnly(t.From))
	})
}

// isCancelledBy reports whether a mapping swaps OLD and NEW of a move that only some of the peers have made.
func (m move) isCancelledBy(mapping addressmap.Mapping, peers []peerView) bool {
	return !m.isCancellation() && slices.Equal(mapping, m.Mapping.Reverse()) && m.mayHaveStarted(peers) && m.awaitsPeer(peers)
}

// checkPartialReturn refuses a move that takes a peer back while the others still wait for the previous move. That peer
// would keep the virtual IP of a network that it has left.
func checkPartialReturn(m, previous move, peers []peerView) error {
	if previous.isCancellation() || !previous.pendingOnMajority(peers) {
		return nil
	}
	othersWait := slices.ContainsFunc(peers, func(p peerView) bool { return previous.Peers[p.id].changes() && !m.Peers[p.id].changes() })
	for _, p := range peers {
		if t := m.Peers[p.id]; othersWait && t.changes() && t.To == previous.Peers[p.id].From {
			return fmt.Errorf("this would undo the change %s only for the address of peer %s: run `controld readdress --cancel` to undo all of it", previous, p.Name)
		}
	}
	return nil
}
