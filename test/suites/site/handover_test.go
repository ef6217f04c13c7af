//go:build cluster

package site

import (
	"context"
	"errors"
	"slices"
	"syscall"
	"time"

	"k8s.io/client-go/kubernetes"
)

// period is the time of a request, or of a peer's outage.
type period struct{ from, to time.Time }

func (p period) contains(q period) bool { return !q.from.Before(p.from) && !q.to.After(p.to) }

// recordPeerOutages probes a peer until ctx ends. An outage lasts from the first refused connection until the peer is ready again.
func recordPeerOutages(ctx context.Context, peer kubernetes.Interface) (all []period) {
	var since time.Time
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for ; ctx.Err() == nil; <-tick.C {
		_, err := peer.Discovery().RESTClient().Get().AbsPath("/readyz").MaxRetries(0).Timeout(time.Second).DoRaw(ctx)
		switch {
		case since.IsZero() && errors.Is(err, syscall.ECONNREFUSED):
			since = time.Now()
		case !since.IsZero() && err == nil:
			all, since = append(all, period{since, time.Now()}), time.Time{}
		}
	}
	return all
}

// checkHandovers requires that writes went on while each restarted peer was down, and did not wait for its return.
func (s site) checkHandovers(byPeer [][]period, writes []period) {
	s.Helper()
	if len(slices.Concat(byPeer...)) == 0 {
		s.Error("got no outage of a peer, want the upgrade to restart the peers")
	}
	for i, all := range byPeer {
		for _, outage := range all {
			if !slices.ContainsFunc(writes, outage.contains) {
				s.Errorf("got no acknowledged write in the %s that %s was down, want the other peers to serve meanwhile", outage.to.Sub(outage.from), s.Host(i+1).Name())
			}
		}
	}
}
