package controlplane

import (
	"context"
	"net"
	"slices"

	"github.com/tripod-cluster/tripod/controlplane/internal/diagnostics/timeline/sources"
	"github.com/tripod-cluster/tripod/controlplane/internal/membership"
	"github.com/tripod-cluster/tripod/controlplane/internal/security/cis"
	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// routes lists the routes of every feature.
func (p *Peer) routes() []hostapi.Handler {
	return slices.Concat(
		p.coreRoutes(),
		p.adminAccess().Routes(),
		p.initRoutes(),
		p.whatifRoutes(),
		p.reportRoutes(),
		p.doctorRoutes(),
		p.restoreRoutes(),
		p.readdressRoutes(),
		p.encryptionRoutes(),
		p.supportBundleRoutes(),
		p.certs.Routes(),
		p.security.Routes(),
		p.dualStack.Routes(),
		p.artifacts.Routes(),
		p.fencing.Routes(),
		p.apps.Routes(),
		p.powerManager().Routes(),
		p.poweroff.Routes(),
		p.problems.Routes(),
		p.heartbeats.Routes(),
		p.vip.Routes(),
		p.tokenIssuer().PublicRoutes(),
	)
}

func (p *Peer) coreRoutes() []hostapi.Handler {
	return []hostapi.Handler{
		hostapi.Handle(peer.StatusRoute, func(ctx context.Context, _ hostapi.None) (peer.Status, error) {
			return p.Status(ctx), nil
		}),
		hostapi.Handle(peer.WhyRoute, p.explain),
		hostapi.Handle(leaderWhyRoute, p.explainLocally),
		hostapi.HandleRaw(membership.JoinRoute, p.membership.ServeJoin),
		hostapi.Handle(cis.PeerRoute, hostapi.NoRequest(p.inspectForCIS)),
		hostapi.Handle(peer.AuditCISRoute, hostapi.NoRequest(p.auditCIS)),
		hostapi.Handle(peer.TokensRoute, func(ctx context.Context, _ hostapi.None) ([]peer.TokenInfo, error) {
			return p.tokenIssuer().List(ctx)
		}),
		hostapi.Handle(peer.CreateTokenRoute, func(ctx context.Context, q peer.TokenRequest) (peer.TokenResponse, error) {
			return p.tokenIssuer().Create(ctx, q)
		}),
		hostapi.Handle(peer.DeleteTokenRoute, hostapi.NoResponse(func(ctx context.Context, q peer.DeleteTokenRequest) error {
			return p.tokenIssuer().Delete(ctx, q.ID)
		})),
		hostapi.Handle(peer.RemovePeerRoute, hostapi.NoResponse(func(ctx context.Context, q peer.RemovePeerRequest) error {
			return p.membership.Remove(ctx, q.Peer)
		})),
		hostapi.Handle(peer.SaveSnapshotRoute, func(ctx context.Context, q peer.SnapshotQuery) (peer.SavedSnapshot, error) {
			return p.snapshots.Save(ctx, q.AllowStale)
		}),
		hostapi.Handle(peer.StepDownRoute, hostapi.NoResponse(func(ctx context.Context, _ hostapi.None) error {
			return p.membership.StepDown(ctx)
		})),
	}
}

// serveAdmin serves the operator's commands on this host until ctx ends.
func (p *Peer) serveAdmin(ctx context.Context, l net.Listener) error {
	mux := hostapi.NewMux(hostapi.AdminSocket, p.routes(), p.storeSync.Guard, sources.RecordCommands(p.timeline, p.id.Name))
	return hostapi.Serve(ctx, l, mux)
}
