package coordinator

import (
	"context"
	"fmt"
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
}

// watchProgress returns a context that ends with the cause errStalled.
func watchProgress(ctx context.Context) (context.Context, watchdog) {
	ctx, cancel := context.WithCancelCause(ctx)
	return ctx, watchdog{timer: time.AfterFunc(stallLimit, func() { cancel(errStalled) }), cancel: cancel}
}

// observing wraps the function that receives one job's progress.
func (w watchdog) observing(report func(sitebackup.Progress)) func(sitebackup.Progress) {
	var last sitebackup.Progress
	return func(p sitebackup.Progress) {
		if p.Step != last.Step || p.Bytes != last.Bytes || p.TotalBytes != last.TotalBytes {
			w.timer.Reset(stallLimit)
		}
		last = p
		report(p)
	}
}

func (w watchdog) stop() {
	w.timer.Stop()
	w.cancel(nil)
}
