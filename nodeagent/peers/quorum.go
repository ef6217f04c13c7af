package peers

import (
	"context"
	"errors"
	"slices"
	"sync"
)

// failedLeaderCheck is how /readyz lists a peer's check for a Raft leader when it fails.
const failedLeaderCheck = "[-]raft-leader failed"

var errNoLeader = errors.New("/readyz reports that the peer knows no leader")

// PeersWithoutQuorum returns the peers that report that they know no Raft leader. It returns nil if any peer is ready,
// and also if none answers, because that may be a fault of this node's network. It takes at most six seconds.
func (c *Client) PeersWithoutQuorum(ctx context.Context) []string {
	if c.readyOverSharedConnection(ctx) {
		return nil
	}
	candidates := c.set.Candidates()
	results := make([]error, len(candidates))
	var wg sync.WaitGroup
	for i, peer := range candidates {
		// Without a quorum, the check of the store would only wait for its timeout.
		wg.Go(func() { results[i] = c.probe(ctx, peer, "/readyz?exclude=etcd") })
	}
	wg.Wait()
	var leaderless []string
	for i, err := range results {
		if err == nil {
			return nil
		}
		if errors.Is(err, errNoLeader) {
			leaderless = append(leaderless, candidates[i])
		}
	}
	slices.Sort(leaderless)
	return leaderless
}
