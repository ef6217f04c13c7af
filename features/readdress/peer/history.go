package peer

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/features/readdress/addressmap"
)

// maxMoves is the number of moves that a history keeps.
const maxMoves = 32

// move is one requested address change.
type move struct {
	ID      string             `json:"id"`
	Mapping addressmap.Mapping `json:"mapping"`
	// Peers has every member at the time of the request, by Raft ID.
	Peers map[string]transition `json:"peers"`
	VIP   transition            `json:"vip,omitzero"`
	// ReverseExceptions cover the addresses that a swap of OLD and NEW would not restore.
	ReverseExceptions addressmap.Mapping `json:"reverseExceptions,omitempty"`
}

func (m move) String() string { return strings.Join(m.Mapping.Strings(), " ") }

func (m move) movesPeer() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(m.Peers)), transition.changes)
}

// transition holds an address before and after a move. The two may be equal.
type transition struct {
	From string `json:"from"`
	To   string `json:"to"`
}

func (t transition) changes() bool { return t.From != t.To }

// history is the list of moves that the peers share, oldest first. It is never modified in place.
type history struct {
	// Serial grows with every change, including a cancellation.
	Serial uint64 `json:"serial"`
	Moves  []move `json:"moves,omitempty"`
}

// last returns the newest move, or the zero value.
func (h history) last() move {
	if len(h.Moves) == 0 {
		return move{}
	}
	return h.Moves[len(h.Moves)-1]
}

// supersedes orders histories, so that all peers choose the same one after concurrent requests.
func (h history) supersedes(other history) bool {
	return h.Serial > other.Serial || h.Serial == other.Serial && h.last().ID > other.last().ID
}

// with appends a move. Its ID is the same on two peers that get the same request while they cannot reach each other.
func (h history) with(m move) history {
	digest := sha256.Sum256(fmt.Append(nil, m.Mapping))
	m.ID = cmp.Or(m.ID, fmt.Sprintf("%d-%x", h.Serial+1, digest[:8]))
	return history{Serial: h.Serial + 1, Moves: slices.Concat(h.Moves[max(0, len(h.Moves)+1-maxMoves):], []move{m})}
}

func (h history) withoutLast() history {
	return history{Serial: h.Serial + 1, Moves: h.Moves[:len(h.Moves)-1]}
}

// keeping puts applied moves back that h lacks. A peer that could not reach this one may have cancelled or replaced a
// move that has already taken effect here.
func (h history) keeping(applied []move) history {
	kept := slices.Clone(h.Moves)
	for i, m := range applied {
		// A history that is full, or was before a cancellation, has dropped its oldest moves on purpose.
		if len(kept) < maxMoves-1 && !slices.Contains(idsOf(kept), m.ID) {
			kept = slices.Insert(kept, min(i, len(kept)), m)
		}
	}
	if len(kept) == len(h.Moves) {
		return h
	}
	return history{Serial: h.Serial + 1, Moves: kept}
}

// alternates returns the addresses to which a peer may have moved from address, newest first.
func (h history) alternates(peerID, address string) (found []string) {
	for _, m := range slices.Backward(h.Moves) {
		t := m.Peers[peerID]
		if t.changes() && t.To == address {
			break
		}
		if t.changes() && !slices.Contains(found, t.To) {
			found = append(found, t.To)
		}
	}
	return found
}

// underway reports whether a peer that the move affects has arrived, or no such peer is a member. members holds the
// addresses of the Raft configuration by ID.
func (m move) underway(members map[string]string) bool {
	waiting := false
	for id, address := range members {
		if t := m.Peers[id]; t.changes() {
			if t.To == address {
				return true
			}
			waiting = true
		}
	}
	return !waiting
}

// addressAfter returns the address that a peer has after the moves.
func addressAfter(moves []move, peerID, address string) string {
	for _, m := range moves {
		if t := m.Peers[peerID]; t.changes() {
			address = t.To
		}
	}
	return address
}

// vipAfter returns a peer's virtual IP after the moves. A peer that joined after a move got its virtual IP at the join.
func vipAfter(moves []move, peerID, vip string) string {
	for _, m := range moves {
		if _, listed := m.Peers[peerID]; listed && vip != "" && m.VIP.changes() {
			vip = m.VIP.To
		}
	}
	return vip
}

// dueMoves returns the longest prefix of the pending moves that a peer can apply now. A peer that was off may have missed
// several. A peer whose address changes waits until its host has the new address in place of the old one.
func dueMoves(pending []move, peerID, address string, own []netip.Addr, members map[string]string) []move {
	for n := len(pending); n > 0; n-- {
		last, target := pending[n-1], addressAfter(pending[:n], peerID, address)
		if !has(own, target) || target != address && has(own, address) {
			continue
		}
		if target != address && last.Peers[peerID].changes() || members[peerID] != "" && last.underway(members) {
			return pending[:n]
		}
	}
	return nil
}

// has reports whether a host with the given addresses can bind to address.
func has(own []netip.Addr, address string) bool {
	a, err := netip.ParseAddr(address)
	return err == nil && (a.IsLoopback() || a.IsUnspecified() || slices.Contains(own, a))
}

// except returns the moves whose IDs are not listed.
func except(moves []move, ids []string) []move {
	return slices.DeleteFunc(slices.Clone(moves), func(m move) bool { return slices.Contains(ids, m.ID) })
}

func idsOf(moves []move) (ids []string) {
	for _, m := range moves {
		ids = append(ids, m.ID)
	}
	return ids
}

func mappingsOf(moves []move) (mappings []addressmap.Mapping) {
	for _, m := range moves {
		mappings = append(mappings, m.Mapping)
	}
	return mappings
}
