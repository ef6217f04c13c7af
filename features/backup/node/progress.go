package node

import (
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/api/sitebackup"
)

// progressTracker adds up the progress of a job's volumes.
type progressTracker struct {
	mu      sync.Mutex
	step    string
	started time.Time
	volumes map[string]sitebackup.Progress
}

func (t *progressTracker) setStep(step string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.step = step
}

// update records the progress of one volume. An unknown total keeps the earlier estimate.
func (t *progressTracker) update(handle string, p sitebackup.Progress) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.volumes == nil {
		t.volumes, t.started = map[string]sitebackup.Progress{}, time.Now()
	}
	if p.TotalBytes == 0 {
		p.TotalBytes = t.volumes[handle].TotalBytes
	}
	t.volumes[handle] = p
}

// finish replaces the estimate for a volume by its size. It must follow an update.
func (t *progressTracker) finish(handle string, bytes int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.volumes[handle] = sitebackup.Progress{Bytes: max(bytes, t.volumes[handle].Bytes)}
}

func (t *progressTracker) current() sitebackup.Progress {
	t.mu.Lock()
	defer t.mu.Unlock()
	sum := sitebackup.Progress{Step: t.step}
	for _, p := range t.volumes {
		sum.Bytes += p.Bytes
		sum.TotalBytes += max(p.TotalBytes, p.Bytes)
	}
	sum.SecondsLeft = secondsLeft(time.Since(t.started), sum.Bytes, sum.TotalBytes)
	return sum
}
