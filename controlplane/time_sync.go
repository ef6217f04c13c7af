package controlplane

import (
	"context"

	"github.com/tripod-cluster/tripod/internal/diagnostics/health"
	"github.com/tripod-cluster/tripod/internal/timesync"
)

// runTimeSync keeps this host's chrony configured, through controld-time.service.
func (p *Peer) runTimeSync(ctx context.Context) error {
	host := timesync.Local()
	host.Watch(ctx, p.artifacts.TimeSettings, host.WriteRequest, p.log)
	return nil
}

func (p *Peer) timeWarnings() []health.Warning {
	return timesync.Local().Warnings("controld", p.id.Name)
}
