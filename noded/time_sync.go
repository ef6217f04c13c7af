package noded

import (
	"bytes"
	"context"
	"os"

	"github.com/tripod-cluster/tripod/internal/diagnostics/health"
	"github.com/tripod-cluster/tripod/internal/timesync"
)

// runTimeSync keeps this host's chrony configured. A noded that is not the host's noded.service leaves chrony alone.
func (d *daemon) runTimeSync(ctx context.Context) {
	if cgroups, err := os.ReadFile("/proc/self/cgroup"); err != nil || !bytes.Contains(cgroups, []byte("/noded.service")) {
		<-ctx.Done()
		return
	}
	host := timesync.Local()
	host.Watch(ctx, func() (*timesync.Settings, error) {
		settings, _ := d.node.Feed.Settings()
		return settings.Time, nil
	}, func(s *timesync.Settings) error { return host.Reconcile(ctx, s, d.node.Log) }, d.node.Log)
}

func (d *daemon) timeWarnings() []health.Warning {
	return timesync.Local().Warnings("noded", d.node.Name)
}
