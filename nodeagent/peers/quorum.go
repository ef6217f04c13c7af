package peers

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"
)

// failedLeaderCheck is how /readyz lists a peer's check for a Raft leader when it fails.
const failedLeaderCheck = "[-]raft-leader failed"

const (
	// electionTime is longer than the election after a leader has failed.
	electionTime       = 2 * time.Second
	quorumCheckTimeout = 9 * time.Second
)

var errNoLeader = errors.New("/readyz reports that the peer knows no leader")

// PeersWithoutQuorum returns the peers that report that they know no Raft leader. It returns nil if any peer is ready,
// and also if none answers, because that may be a fault of this node's network. It asks twice, so that an ordinary
// election does not count, and takes at most nine seconds.
func (c *Client) PeersWithoutQuorum(ctx context.Context) []string {
	ctx, cancel := context.WithTimeout(ctx, quorumCheckTimeout)
	defer cancel()
	if probe(ctx, c.transport, readyPath, probeTimeout) == nil {
		return nil
	}
	leaderless := c.leaderlessPeers(ctx, c.set.Candidates())
	if len(leaderless) == 0 {
		return nil
	}
	select {
	case <-ctx.Done():
		return nil
	case <-time.After(electionTime):
		return c.leaderlessPeers(ctx, leaderless)
	}
}

// leaderlessPeers returns the candidates that know no leader, or nil if one of them is ready.
func (c *Client) leaderlessPeers(ctx context.Context, candidates []string) []string {
	results := make([]error, len(candidates))
	var wg sync.WaitGroup
	for i, peer := range candidates {
		// Without a quorum, the check of the store would only wait for its timeout.
		wg.Go(func() { results[i] = probe(ctx, c.prober.transport(peer), "/readyz?exclude=etcd", probeTimeout) })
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
