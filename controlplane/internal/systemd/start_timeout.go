package systemd

import (
	"context"
	"fmt"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// extendEvery is how often systemd is asked to extend the start timeout, and extendBy is the time granted from that
	// moment. A hung start is killed after extendBy, or after the unit's TimeoutStartSec if that is later.
	extendEvery = 10 * time.Second
	extendBy    = 2 * time.Minute
	// idleCPUShare is the share of one CPU below which a process that reads nothing counts as idle. The Go runtime
	// alone uses that much.
	idleCPUShare = 0.02
)

// ExtendStartTimeout keeps extending the unit's start timeout while the process makes progress, until ctx is cancelled.
// Loading a large store from a slow disk takes long, and a restart would not help. A hung process gets no extension.
func ExtendStartTimeout(ctx context.Context) { extendWhileBusy(ctx, readUsage, Notify) }

// resourceUsage is the CPU time and disk reads of the process so far.
type resourceUsage struct {
	cpu  time.Duration
	read int64 // blocks read from disk
}

// readUsage returns the resource usage of this process.
func readUsage() (resourceUsage, error) {
	var u unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_SELF, &u); err != nil {
		return resourceUsage{}, err
	}
	return resourceUsage{cpu: time.Duration(u.Utime.Nano() + u.Stime.Nano()), read: u.Inblock}, nil
}

// extendWhileBusy calls notify to extend the start timeout after each interval in which the process has read from disk or used
// the CPU.
func extendWhileBusy(ctx context.Context, readUsage func() (resourceUsage, error), notify func(state string)) {
	t := time.NewTicker(extendEvery)
	defer t.Stop()
	last, _ := readUsage()
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
		now, err := readUsage()
		if err != nil {
			return
		}
		if now.read != last.read || now.cpu-last.cpu > time.Duration(idleCPUShare*float64(extendEvery)) {
			notify(fmt.Sprintf("EXTEND_TIMEOUT_USEC=%d", extendBy.Microseconds()))
		}
		last = now
	}
}
