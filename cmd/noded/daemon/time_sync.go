package daemon

import (
	"bytes"
	"context"
	"os"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/timeapi"
	"github.com/tripod-cluster/tripod/features/timesync"
	"github.com/tripod-cluster/tripod/nodeagent/feature"
)

func timeSyncFeature(n *feature.Node) feature.Feature {
	return feature.Feature{
		Tasks:    []feature.Task{feature.Forever("time synchronization", func(ctx context.Context) { runTimeSync(ctx, n) })},
		Warnings: func() []health.Warning { return timesync.Local().Warnings("noded", n.Name) },
	}
}

// runTimeSync keeps this host's chrony configured. A noded that is not the host's noded.service leaves chrony alone.
func runTimeSync(ctx context.Context, n *feature.Node) {
	if !isHostService() {
		<-ctx.Done()
		return
	}
	host := timesync.Local()
	host.Watch(ctx, func() (*timeapi.Settings, error) {
		settings, _ := n.Feed.Settings()
		return settings.Time, nil
	}, func(s *timeapi.Settings) error { return host.Reconcile(ctx, s, n.Log) }, n.Log)
}

// isHostService reports whether this process is the host's noded.service.
func isHostService() bool {
	cgroups, err := os.ReadFile("/proc/self/cgroup")
	return err == nil && bytes.Contains(cgroups, []byte("/noded.service"))
}
