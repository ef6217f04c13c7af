package controlplane

import (
	"context"

	"github.com/tripod-cluster/tripod/controlplane/internal/security/adminaccess"
	"github.com/tripod-cluster/tripod/internal/records"
)

func (p *Peer) adminAccess() adminaccess.Manager {
	return adminaccess.Manager{StateDir: p.cfg.StateDir, Records: records.Store{Local: p.store, Proposer: p.writes}, Security: p.security.Active, Log: p.log}
}

// runAdminAccess follows revocations of the admin certificates, from when the API is ready until ctx ends.
func (p *Peer) runAdminAccess(ctx context.Context) {
	if _, err := p.api.Await(ctx); err == nil {
		p.adminAccess().Run(ctx)
	}
}
