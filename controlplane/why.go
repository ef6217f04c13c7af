package controlplane

import (
	"context"
	"time"

	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// leaderWhyRoute is where the leader answers `controld why` for the other peers.
var leaderWhyRoute = hostapi.Define[peer.WhyQuery, peer.Why](hostapi.Spec{Path: "/tripod/v1/why", Listener: hostapi.PeerAPI, Caller: hostapi.Authorized})

// explain answers `controld why`. A follower forwards the question to the leader, where the controllers and the
// scheduler run.
func (p *Peer) explain(ctx context.Context, q peer.WhyQuery) (peer.Why, error) {
	if isNodeKind(q.Kind) {
		return p.explainNode(ctx, q.Name)
	}
	return onLeader(p, leaderWhyRoute, 15*time.Second, p.explainLocally)(ctx, q)
}

func (p *Peer) explainLocally(ctx context.Context, q peer.WhyQuery) (peer.Why, error) {
	return p.leader.Explain(ctx, q.Kind, q.Namespace, q.Name)
}
