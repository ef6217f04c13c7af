package evictor

import "context"

// releaseEndedLogs deletes all logs of ended containers on the file system of dir.
func (m *Manager) releaseEndedLogs(ctx context.Context, dir string) {
	for hasLogs := m.cfg.ReleaseEndedLogs != nil; hasLogs && ctx.Err() == nil; {
		hasLogs = m.cfg.ReleaseEndedLogs(dir) > 0
	}
}
