package restic

import (
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/api/sitebackup"
)

const progressInterval = 500 * time.Millisecond

// progressMeter estimates the time left and limits the rate of reports. It is safe for concurrent use.
type progressMeter struct {
	report  func(sitebackup.Progress) // may be nil
	started time.Time

	mu          sync.Mutex
	done, total int64
	reported    time.Time
}

func newProgressMeter(report func(sitebackup.Progress), total int64) *progressMeter {
	return &progressMeter{report: report, started: time.Now(), total: total}
}

// Write counts p as done.
func (m *progressMeter) Write(p []byte) (int, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.done += int64(len(p))
	if time.Since(m.reported) >= progressInterval {
		m.reportLocked()
	}
	return len(p), nil
}

// advance reports at once. Neither number decreases.
func (m *progressMeter) advance(done, total int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.done, m.total = max(m.done, done), max(m.total, total)
	m.reportLocked()
}

func (m *progressMeter) flush() { m.advance(0, 0) }

func (m *progressMeter) reportLocked() {
	if m.report == nil {
		return
	}
	m.reported = time.Now()
	p := sitebackup.Progress{Bytes: m.done, TotalBytes: m.total}
	if m.done > 0 && m.total > 0 {
		p.Bytes = min(m.done, m.total) // A check reads some packs twice.
		p.SecondsLeft = int64(time.Since(m.started).Seconds() * float64(m.total-p.Bytes) / float64(p.Bytes))
	}
	m.report(p)
}
