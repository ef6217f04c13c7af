// Package revocation serves the commands that issue, list and revoke client certificates and that remove nodes. The API
// server enforces a revocation, and package credentials defines it.
package revocation

import (
	"context"
	"time"

	"github.com/tripod-cluster/tripod/api/auth/credentials"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/features/security/securityapi"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

const pruneInterval = time.Hour

// Service serves one peer. All fields are required.
type Service struct {
	*feature.Peer
	Ledger   credentials.Ledger
	Observer Observer
	// IgnoresRevocations reports whether a node runs a release from before revocations.
	IgnoresRevocations func(node string) bool
}

// Feature returns the routes, and the tasks that maintain the records of certificates.
func (s Service) Feature() feature.Feature {
	book, revoker := certificates{s.Ledger}, revoker{ledger: s.Ledger, gaps: s.gaps}
	remover := nodeRemover{revoker: revoker, client: s.API.Client, peers: s.peers}
	return feature.Feature{
		Tasks: []feature.Task{{Name: "expired certificates", Run: s.prune}, {Name: "unrecorded certificates", Run: s.observe}},
		Routes: []hostapi.Handler{
			hostapi.Handle(securityapi.IssueRoute, book.issue),
			hostapi.Handle(securityapi.CredentialsRoute, hostapi.NoRequest(book.list)),
			hostapi.Handle(securityapi.RevokeUserRoute, revoker.revokeUser),
			hostapi.Handle(securityapi.RemoveNodeRoute, remover.remove),
			hostapi.Handle(confirmRoute, hostapi.NoResponse(func(ctx context.Context, _ hostapi.None) error { return s.Records.ReadIndex(ctx) })),
		},
	}
}

func (s Service) observe(ctx context.Context) error {
	s.Observer.run(ctx, s.Ledger, s.Log)
	return nil
}

func (s Service) prune(ctx context.Context) error {
	for delay.Sleep(ctx, pruneInterval) {
		if !s.Raft.IsLeader() {
			continue
		}
		if err := s.Ledger.Prune(ctx, time.Now()); err != nil && ctx.Err() == nil {
			s.Log.Warn("cannot delete the records of expired certificates; retrying", "error", err)
		}
	}
	return nil
}
