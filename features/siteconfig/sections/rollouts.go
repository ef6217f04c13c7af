package sections

import (
	"context"
	"io"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/api/peer"
)

// peersBehind returns the peers that do not serve the stored networks yet. A node also waits while the pod network is full,
// which is no rollout.
func (s state) peersBehind() []string {
	return slices.DeleteFunc(slices.Clone(s.networks.Waiting), func(host string) bool { return !strings.HasPrefix(host, "peer ") })
}

// planUnfinishedRollouts waits for the restarts that an interrupted run or another command has begun.
func (p *planner) planUnfinishedRollouts() {
	if peers := p.have.peersBehind(); len(peers) > 0 {
		p.add(Step{Key: "network", Description: "wait until the stored networks apply on " + peer.SummarizeHosts(peers), Run: p.awaitNetworks})
	}
	if status := p.have.security; len(status.Pending) > 0 {
		p.add(Step{
			Key: "security", Description: "wait until the stored security settings apply on " + peer.SummarizeHosts(status.Pending),
			Run: func(ctx context.Context, out io.Writer) error { return p.awaitSecurity(ctx, out, status.Settings) },
		})
	}
}

// addRestart adds a step that restarts the peers. During another rollout, its dry run would only name that rollout.
func (p *planner) addRestart(s Step, send, await runFunc) {
	if len(p.have.peersBehind())+len(p.have.security.Pending) > 0 {
		s.Check = noCheck
	}
	s.Restarts = true
	p.addRequest(s, send, await)
}

func noCheck(context.Context) error { return nil }
