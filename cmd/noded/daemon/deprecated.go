package daemon

import (
	"context"
	"log/slog"
	"time"

	"github.com/tripod-cluster/tripod/nodeagent/config"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
)

// Ask is the former name of GetStatus.
//
// Deprecated: Use [GetStatus].
func Ask(ctx context.Context) (s Status, err error) { return GetStatus(ctx) }

// Day is the former name of FormatTime.
//
// Deprecated: Use [FormatTime].
func Day(t time.Time) string { return FormatTime(t) }

// Leftovers is the former name of VolumeKindsForCleanup.
//
// Deprecated: Use [VolumeKindsForCleanup].
func Leftovers(cfg config.Config, log *slog.Logger) []kind.Kind {
	return VolumeKindsForCleanup(cfg, log)
}
