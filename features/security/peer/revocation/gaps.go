package revocation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// confirmRoute returns when a peer has applied all revocations. A peer of 0.2.0 lacks the route.
var confirmRoute = hostapi.Define[hostapi.None, hostapi.None](hostapi.Spec{
	Method: "GET", Path: "/tripod/v1/revocations", Listener: hostapi.PeerAPI, Caller: hostapi.Peers,
})

const confirmTimeout = 5 * time.Second

func (s Service) peers() []hostclient.Host {
	return hostclient.Peers(s.Raft.Members(), s.Raft.ID(), s.Config.APIPort)
}

// gaps waits until the other peers have applied the revocations, and describes the hosts that may not enforce them.
func (s Service) gaps(ctx context.Context) []string {
	others := slices.DeleteFunc(s.peers(), func(h hostclient.Host) bool { return h.Self })
	answers := hostclient.FanOut(ctx, others, hostclient.Limits{Timeout: confirmTimeout}, func(ctx context.Context, h hostclient.Host) (hostapi.None, error) {
		return hostapi.Call(ctx, s.Hosts.Target(h), confirmRoute, hostapi.None{})
	})
	var outdatedNodes []string
	nodes, _ := s.SyncedNodes()
	for _, node := range nodes {
		if s.IgnoresRevocations(node.Name) {
			outdatedNodes = append(outdatedNodes, node.Name)
		}
	}
	return describeGaps(answers, outdatedNodes)
}

func describeGaps(answers []hostclient.Result[hostapi.None], outdatedNodes []string) (gaps []string) {
	for _, a := range answers {
		switch {
		case errors.Is(a.Err, hostapi.ErrUnsupported):
			gaps = append(gaps, fmt.Sprintf("peer %s runs an earlier release, which accepts the certificates: finish `controld upgrade`, and repeat this command", a.Host.Name))
		case a.Err != nil:
			gaps = append(gaps, fmt.Sprintf("peer %s did not confirm (%v): if it is running, it may accept the certificates until it has caught up with the cluster and has this release", a.Host.Name, a.Err))
		}
	}
	if len(outdatedNodes) > 0 {
		slices.Sort(outdatedNodes)
		gaps = append(gaps, fmt.Sprintf("these nodes run an earlier release, whose port 10250 accepts the certificates if a role grants them that: %s: finish `controld upgrade`", peer.SummarizeHosts(outdatedNodes)))
	}
	return gaps
}
