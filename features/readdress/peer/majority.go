package peer

import (
	"slices"
)

// isMajority reports whether more than half of the voters among the peers meet a condition.
func isMajority(peers []peerView, meets func(peerView) bool) bool {
	margin := 0
	for _, p := range peers {
		switch {
		case p.nonvoter:
		case meets(p):
			margin++
		default:
			margin--
		}
	}
	return margin > 0
}

// movesOfMajority returns the longest prefix of the moves that is in effect on a majority of the peers.
func movesOfMajority(moves []move, peers []peerView) []move {
	for len(moves) > 0 && !isMajority(peers, func(p peerView) bool { return p.hasInEffect(moves) }) {
		moves = moves[:len(moves)-1]
	}
	return moves
}

// hasInEffect reports whether the peer has applied the moves, and no further cancellation of one of them.
func (p peerView) hasInEffect(moves []move) bool {
	ids := idsOf(moves)
	return slices.Contains(p.Applied, ids[len(ids)-1]) && !slices.ContainsFunc(moves, func(m move) bool {
		return slices.Contains(p.Applied, m.cancellationID()) && !slices.Contains(ids, m.cancellationID())
	})
}
