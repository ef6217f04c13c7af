package readiness

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/raftfsm"
)

const (
	readyzTimeout = 2 * time.Second
	// minSuccessorDiskFree is twice the free space below which a leader gives up the leadership
	// (raftfsm.Config.MinFreeBytes).
	minSuccessorDiskFree = 192 << 20
)

// Successors returns the voters other than self whose API server is ready, and to which the leadership can therefore be
// transferred. It skips a peer whose disk is nearly full, which would hand the leadership back.
func Successors(ctx context.Context, client *http.Client, self raftfsm.PeerID, peers []raftfsm.PeerStatus) []raftfsm.Member {
	ctx, cancel := context.WithTimeout(ctx, readyzTimeout)
	defer cancel()
	ready := make([]bool, len(peers))
	var wg sync.WaitGroup
	for i, s := range peers {
		if s.Member.ID != self && s.Member.Voter && s.Reachable && s.DiskFree >= minSuccessorDiskFree && len(s.Member.APIURLs) > 0 {
			wg.Go(func() { ready[i] = isAPIReady(ctx, client, s.Member.APIURLs[0]) })
		}
	}
	wg.Wait()
	var members []raftfsm.Member
	for i, s := range peers {
		if ready[i] {
			members = append(members, s.Member)
		}
	}
	return members
}

func isAPIReady(ctx context.Context, client *http.Client, url string) bool {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url+"/readyz", nil)
	if err != nil {
		return false
	}
	resp, err := client.Do(req)
	if err != nil {
		return false
	}
	defer func() { _ = resp.Body.Close() }()
	return resp.StatusCode == http.StatusOK
}
