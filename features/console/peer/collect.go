package peer

import (
	"context"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/features/diagnostics/hostdiagnostics"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/timeline"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

const (
	historyTimeout         = 5 * time.Second
	maxNodeWarningsPerCode = 10
	maxWarningsPerNode     = 50
)

// timelineRoute returns a peer's history to another peer.
var timelineRoute = hostapi.Define[hostapi.None, timeline.History](hostapi.Spec{
	Path: "/tripod/v1/timeline", Listener: hostapi.PeerAPI, Caller: hostapi.Peers, MaxResponseBytes: 64 << 20,
})

// collectHistory merges this peer's timeline with those of the peers that answer.
func collectHistory(ctx context.Context, target hostclient.TargetFunc, peers []hostclient.Host, self string, local func() timeline.History) history {
	byPeer := map[string]timeline.History{self: local()}
	ctx, cancel := context.WithTimeout(ctx, historyTimeout)
	defer cancel()
	var gaps []string
	for _, result := range getAll(ctx, target, slices.DeleteFunc(peers, func(h hostclient.Host) bool { return h.Self }), timelineRoute) {
		if result.Err != nil {
			gaps = append(gaps, fmt.Sprintf("The charts of peer %s, and the changes made through it, are missing: %v", result.Host.Name, result.Err))
		} else {
			byPeer[result.Host.Name] = result.Value
		}
	}
	return mergeHistories(byPeer, gaps)
}

// collectNodeWarnings asks each noded for the warnings that are not among the known ones. gap is empty if all have answered.
func collectNodeWarnings(ctx context.Context, target hostclient.TargetFunc, nodes []*corev1.Node, known []health.Warning) (found []health.Warning, gap string) {
	// Nodes that are known to be down would use up the time for the others.
	running := slices.DeleteFunc(hostclient.Nodes(nodes), func(h hostclient.Host) bool {
		state, _ := nodeState(h.Node)
		return state != stateReady && state != stateNotReady
	})
	type occurrence struct {
		code health.Code
		host string
	}
	knownToPeer := map[occurrence]bool{}
	for _, w := range known {
		knownToPeer[occurrence{w.Code, w.Host}] = true
	}
	var failures []string
	for _, result := range getAll(ctx, target, running, hostdiagnostics.WarningsRoute) {
		if result.Err != nil {
			failures = append(failures, fmt.Sprintf("%s: %v", result.Host.Name, result.Err))
			continue
		}
		warnings := health.Limit(result.Value, maxNodeWarningsPerCode)
		for _, w := range warnings[:min(len(warnings), maxWarningsPerNode)] {
			if !knownToPeer[occurrence{w.Code, w.Host}] && !knownToPeer[occurrence{w.Code, result.Host.Name}] {
				w.Host = result.Host.Name // A node can report only about itself.
				found = append(found, w)
			}
		}
	}
	if len(failures) > 0 {
		gap = fmt.Sprintf("The warnings of noded are missing for %d of %d nodes, starting with %s", len(failures), len(nodes), failures[0])
	}
	return found, gap
}

func getAll[T any](ctx context.Context, target hostclient.TargetFunc, hosts []hostclient.Host, route hostapi.Route[hostapi.None, T]) []hostclient.Result[T] {
	return hostclient.FanOut(ctx, hosts, hostclient.Limits{}, func(ctx context.Context, host hostclient.Host) (T, error) {
		return hostapi.Call(ctx, target(host), route, hostapi.None{})
	})
}
