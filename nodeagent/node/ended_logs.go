package node

// EndedLogs is the disk space of the logs of ended containers.
type EndedLogs interface {
	// BytesOn returns the bytes that the logs occupy on a directory's file system.
	BytesOn(dir string) uint64
	// Release deletes some logs if they are on the file system of dir. It returns their bytes, or 0 if there are none.
	Release(dir string) uint64
}

// limitEndedLogs returns the bytes of the logs that it has deleted, and of those that remain. The logs count as
// available, so that they never cause disk pressure and unused images are removed before them. They may take only half
// of the space that the hard threshold keeps free.
func (m *Manager) limitEndedLogs(signal, dir string, left, all uint64) (freed, kept uint64) {
	logs := m.cfg.Eviction.EndedLogs
	if logs == nil {
		return 0, 0
	}
	threshold := m.cfg.EvictionHard.thresholdForCapacity(signal, all).absoluteAmount(all)
	for wanted := max(threshold/2, min(all/trashMarginDivisor, maxTrashMargin)); left+freed < wanted; {
		released := logs.Release(dir)
		if released == 0 {
			break
		}
		freed += released
	}
	return freed, logs.BytesOn(dir)
}
