package pools

import (
	"context"
	"log/slog"

	"github.com/tripod-cluster/tripod/api/disks"
)

// Keep is the former name of RunMaintenance.
//
// Deprecated: Use [RunMaintenance].
func Keep(ctx context.Context, all map[string]disks.Backend, log *slog.Logger) {
	RunMaintenance(ctx, all, log)
}
