package evictor

import (
	"context"
	"slices"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/nodeagent/node"
)

// releaseEndedLogs deletes logs of ended containers until no disk threshold is met or none are left. It does not wait
// for the grace period of a soft threshold.
func (m *Manager) releaseEndedLogs(ctx context.Context) {
	if m.cfg.ReleaseEndedLogs == nil {
		return
	}
	for released := false; ctx.Err() == nil; released = true {
		shortages, _ := m.cfg.Node.Shortages(v1.NodeDiskPressure)
		if slices.ContainsFunc(shortages, func(s node.Shortage) bool { return m.cfg.ReleaseEndedLogs(s.Dir) > 0 }) {
			continue
		}
		if released {
			m.waitForDiskToSettle(ctx)
		}
		return
	}
}
