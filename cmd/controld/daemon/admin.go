package daemon

import (
	"context"
	"net"

	"github.com/tripod-cluster/tripod/features/diagnostics/peer/timeline/sources"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// serveAdmin serves the operator's commands on this host until ctx ends.
func (p *Peer) serveAdmin(ctx context.Context, l net.Listener) error {
	mux := hostapi.NewMux(hostapi.AdminSocket, p.features.Routes(), p.local.Sync.Guard, sources.RecordCommands(p.timeline.Recorder, p.local.Identity.Name))
	return hostapi.Serve(ctx, l, mux)
}
