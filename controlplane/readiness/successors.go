package readiness

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/internal/hostapi"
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

// StepDownTarget returns the peer that takes over when an operator asks the leader to step down. It returns 0, which leaves
// the choice to Raft, if readiness makes no difference. It fails if the leader is the only ready voter.
func StepDownTarget(ctx context.Context, client *http.Client, status raftfsm.Status) (raftfsm.PeerID, error) {
	ready := Successors(ctx, client, 0, status.Peers)
	var target raftfsm.PeerStatus
	allReady := true
	for _, p := range status.Peers {
		switch {
		case p.Member.ID == status.Leader || !p.Member.Voter || !p.Reachable || p.Behind != "":
		case !slices.ContainsFunc(ready, func(m raftfsm.Member) bool { return m.ID == p.Member.ID }):
			allReady = false
		case target.Member.ID == 0 || p.Applied > target.Applied:
			target = p
		}
	}
	switch {
	case allReady || len(ready) == 0 || status.Leader == 0:
		return 0, nil
	case target.Member.ID == 0:
		return 0, errors.New("cannot transfer the leadership: no other voting peer is ready and has enough free disk space: see `controld status`")
	}
	return target.Member.ID, nil
}

func isAPIReady(ctx context.Context, client *http.Client, url string) bool {
	_, err := hostclient.GetText(ctx, hostapi.Endpoint{Client: client, URL: url}, "/readyz")
	return err == nil
}
