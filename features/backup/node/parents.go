package node

import (
	"maps"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/restic"
)

// parentLifetime bounds the memory for volumes that were deleted.
const parentLifetime = 35 * 24 * time.Hour

// parentSnapshots decides when a backup may skip the files whose times have not changed.
//
// fdatasync(2) and msync(2) make data durable before the file's times. A crash, or a snapshot of a file system that is not
// frozen, can therefore leave new data with old times. A freeze flushes the times, and makes the next write through a
// memory mapping update them. So the times can be trusted only between two frozen captures of one mount. Whatever is not
// remembered here is read in full.
type parentSnapshots struct {
	mu   sync.Mutex
	byID map[string]parentSnapshot
}

type parentSnapshot struct {
	restic.Parent
	mountID string
}

// find returns nil unless the view's change times can be compared with those of the snapshot.
func (p *parentSnapshots) find(snapshot string, view sitebackup.View) *restic.Parent {
	p.mu.Lock()
	defer p.mu.Unlock()
	parent, ok := p.byID[snapshot]
	if !ok || parent.mountID != view.MountID {
		return nil
	}
	return &parent.Parent
}

// replace remembers a volume's new snapshot instead of its previous one.
func (p *parentSnapshots) replace(previous string, next restic.Parent, view sitebackup.View) {
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.byID, func(id string, s parentSnapshot) bool { return id == previous || time.Since(s.To) > parentLifetime })
	if view.MountID == "" {
		return
	}
	if p.byID == nil {
		p.byID = map[string]parentSnapshot{}
	}
	p.byID[next.Snapshot] = parentSnapshot{Parent: next, mountID: view.MountID}
}
