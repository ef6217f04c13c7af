package operations

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/internal/host/hostport"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/raftfsm"
)

const (
	peerStatusTimeout = 4 * time.Second
	// silenceUntilDown is how long the leader must have had no Raft message from a peer that counts as down.
	silenceUntilDown = 5 * time.Second
)

// Disruption is a step of an operation that stops a peer.
type Disruption struct {
	Kind operation.Kind
	Peer string
	How  operation.Stop
	// Step must be among the operation's Status.Steps until the peer is ready again, or off.
	Step string
	// Follows, if it is set, is a step that ends with the same write, and passes the lock on.
	Follows string
}

// PeerHealth converts a peer's Raft status for operation.MayStop.
func PeerHealth(s raftfsm.PeerStatus) operation.Peer {
	p := operation.Peer{Name: s.Member.Name, Voter: s.Member.Voter}
	switch {
	case !s.Reachable:
		p.Problem = "is unreachable"
	case s.Behind != "":
		p.Problem = "has not caught up"
	case s.DiskFull:
		p.Problem = "has a full disk"
	}
	return p
}

// isDown distinguishes a peer that no longer votes from one that was too busy to report its status. Only the leader knows
// the last contact, so a follower counts no peer as down.
func isDown(s raftfsm.PeerStatus) bool {
	return !s.Reachable && !s.LastContact.IsZero() && time.Since(s.LastContact) >= silenceUntilDown
}

func isNamedIn(m raftfsm.Member, namesAndAddresses []string) bool {
	return slices.Contains(namesAndAddresses, m.Name) || slices.Contains(namesAndAddresses, hostport.Host(m.PeerAddr))
}

// Lock takes the disruption lock, or returns why the peer must not stop now. It does not wait, and may be repeated.
func (r *Registry) Lock(ctx context.Context, d Disruption) error {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	values := map[string]any{}
	guards, err := r.PrepareLock(ctx, d, values)
	if err != nil || len(guards) == 0 {
		return err
	}
	return r.Records.Write(ctx, values, guards...)
}

// PrepareLock is Lock for a caller that stores its step in the same transaction. It adds the lock to values, which the
// caller must write with the returned guards.
func (r *Registry) PrepareLock(ctx context.Context, d Disruption, values map[string]any) ([]records.Version, error) {
	if r == nil {
		return nil, nil
	}
	// A power-off is never refused, so it may have begun after this operation was admitted.
	poweroff, _ := r.List(ctx, operation.Poweroff)
	if err := operation.Conflict(d.Kind, poweroff); err != nil {
		return nil, err
	}
	own := r.newHolder(d.Kind, d.Peer, d.Step)
	current, version := r.readLock(disruptionKey)
	passedOn := current.Kind == d.Kind && current.Step == d.Follows
	held := r.holds(ctx, disruptionKey, current)
	heldByOther := held && current != own && !passedOn

	upgrades, _ := r.List(ctx, operation.Upgrade) // An unreadable plan must not prevent its remedy.

	// The health is read after the lock, so that it shows what the previous holder has done.
	ctx, cancel := context.WithTimeout(ctx, peerStatusTimeout)
	defer cancel()
	var peers []operation.Peer
	alreadyDown, mayRestart := false, ""
	for _, s := range r.Raft.Status(ctx).Peers {
		peers = append(peers, PeerHealth(s))
		alreadyDown = alreadyDown || s.Member.Name == d.Peer && isDown(s)
		if s.Member.Name != d.Peer && len(upgrades) > 0 && isNamedIn(s.Member, upgrades[0].MayRestart) {
			mayRestart = s.Member.Name
		}
	}
	switch err := operation.MayStop(d.Peer, d.How, peers); {
	case heldByOther && !alreadyDown:
		return nil, fmt.Errorf("peer %s waits until %s has finished with peer %s: see `controld status`", d.Peer, current.Kind.Rule().Title, current.Peer)
	case mayRestart != "" && !alreadyDown:
		return nil, fmt.Errorf("peer %s waits, because the stopped upgrade may still restart peer %s: see `controld upgrade status`, and resume or cancel it", d.Peer, mayRestart)
	case err != nil, heldByOther: // A rollback or a power cycle may be what brings a peer back, so it needs no lock.
		return nil, err
	case current != own, !held: // Another peer may be about to take or release a void lock, even one that names this step.
		values[disruptionKey] = own
	}
	return []records.Version{version}, nil
}
