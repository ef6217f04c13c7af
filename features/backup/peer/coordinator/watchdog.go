package coordinator

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/tripod-cluster/tripod/api/sitebackup"
)

// stallLimit is longer than the longest timeout of a hook.
const stallLimit = 7 * time.Hour

var errStalled = fmt.Errorf("the job made no progress for %g hours: check the volume's storage, and `journalctl -u noded` on its node", stallLimit.Hours())

// watchdog ends the jobs of a group if none of them makes progress. A node whose storage hangs keeps sending events, and
// would keep every later set from being written.
type watchdog struct {
	timer  *time.Timer
	cancel context.CancelCauseFunc
	last   *progressTime
}

// progressTime is when a job last made progress. It is safe for concurrent use.
type progressTime struct{ at atomic.Pointer[time.Time] }

func (p *progressTime) touch() { p.at.Store(new(time.Now())) }

// age must follow a touch.
func (p *progressTime) age() time.Duration { return time.Since(*p.at.Load()) }

// watchProgress returns a context that ends with the cause errStalled. It touches last at each progress.
func watchProgress(ctx context.Context, last *progressTime) (context.Context, watchdog) {
	ctx, cancel := context.WithCancelCause(ctx)
	return ctx, watchdog{timer: time.AfterFunc(stallLimit, func() { cancel(errStalled) }), cancel: cancel, last: last}
}

// observing wraps the function that receives one job's progress.
func (w watchdog) observing(report func(sitebackup.Progress)) func(sitebackup.Progress) {
	var last sitebackup.Progress
	return func(p sitebackup.Progress) {
		if p.Step != last.Step || p.Bytes != last.Bytes || p.TotalBytes != last.TotalBytes {
			w.timer.Reset(stallLimit)
			w.last.touch()
		}
		last = p
		report(p)
	}
}

func (w watchdog) stop() {
	w.timer.Stop()
	w.cancel(nil)
}
