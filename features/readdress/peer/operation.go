package peer

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/tripod-cluster/tripod/api/operation"
)

// hasLostAddress reports whether a peer's host has moved already. The address change is then the remedy for any operation
// that waits for this peer, and is not refused.
func hasLostAddress(peers []peerView) bool {
	return slices.ContainsFunc(peers, func(p peerView) bool { return p.err == nil && !has(p.HostAddresses, p.Address) })
}

// start publishes a history with a new move, unless another operation conflicts.
func (s *Service) start(ctx context.Context, h history, peers []peerView) (notes []string, err error) {
	if hasLostAddress(peers) {
		return s.publish(ctx, h)
	}
	err = s.Operations.Admit(ctx, operation.Readdress, func(ctx context.Context) error {
		notes, err = s.publish(ctx, h)
		return err
	})
	return notes, err
}

// Unfinished is the operations.Source of address changes. It asks no other peer.
func (s *Service) Unfinished(context.Context) ([]operation.Status, error) {
	stored, members := s.State.get(), memberAddresses(s.Raft)
	last := stored.History.last()
	record, _, err := readProgress(s.Records)
	if last.ID == "" || err != nil {
		return nil, err
	}
	remaining := len(record.Nodes)
	for id, t := range last.Peers {
		if t.changes() && members[id] == t.From {
			remaining++
		}
	}
	status := operation.Status{Kind: operation.Readdress}
	problem, objectsDone := cmp.Or(s.State.Problem(), record.ObjectsProblem), slices.Contains(record.ObjectsUpdated, last.ID)
	switch {
	case problem != "":
		status.State, status.Progress = operation.Stopped, problem
	case objectsDone && remaining == 0:
		return nil, nil
	case objectsDone:
		status.State, status.Progress = operation.Waiting, fmt.Sprintf("%d of the hosts must still apply %s", remaining, last)
	case slices.Contains(stored.Applied, last.ID) || last.underway(members):
		status.State, status.Progress = operation.Running, "the hosts are applying "+last.String()
	default:
		status.State, status.Progress = operation.Planned, last.String()+" starts when a peer's host has its new address"
	}
	if !last.isCancellation() && (last.movesPeer() || status.State == operation.Stopped) {
		status.Cancel = "controld readdress --cancel"
	}
	return []operation.Status{status}, nil
}
