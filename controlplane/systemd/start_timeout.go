package systemd

import (
	"context"
	"fmt"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// timeoutExtensionInterval is how often systemd is asked to extend the start timeout, and timeoutExtension is the time granted from that
	// moment. A hung start is killed after timeoutExtension, or after the unit's TimeoutStartSec if that is later.
	timeoutExtensionInterval = 10 * time.Second
	timeoutExtension         = 2 * time.Minute
	// idleCPUShare is the share of one CPU below which a process that reads nothing counts as idle. The Go runtime
	// alone uses that much.
	idleCPUShare = 0.02
)

// ExtendStartTimeout keeps extending the unit's start timeout while the process makes progress, until ctx is cancelled.
// Loading a large store from a slow disk takes long, and a restart would not help. A hung process gets no extension.
func ExtendStartTimeout(ctx context.Context) { extendWhileBusy(ctx, readUsage, Notify) }

// AllowStartTime gives the start at least d more time, whether or not the process is busy.
func AllowStartTime(d time.Duration) { Notify(extendTimeout(d + timeoutExtension)) }

func extendTimeout(d time.Duration) string {
	return fmt.Sprintf("EXTEND_TIMEOUT_USEC=%d", d.Microseconds())
}

// resourceUsage is the CPU time and disk reads of the process so far.
type resourceUsage struct {
	cpuTime    time.Duration
	blocksRead int64 // blocks read from disk
}

// readUsage returns the resource usage of this process.
func readUsage() (resourceUsage, error) {
	var u unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_SELF, &u); err != nil {
		return resourceUsage{}, err
	}
	return resourceUsage{cpuTime: time.Duration(u.Utime.Nano() + u.Stime.Nano()), blocksRead: u.Inblock}, nil
}

// extendWhileBusy calls notify to extend the start timeout after each interval in which the process has read from disk or used
// the CPU.
func extendWhileBusy(ctx context.Context, readUsage func() (resourceUsage, error), notify func(state string)) {
	t := time.NewTicker(timeoutExtensionInterval)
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
		if now.blocksRead != last.blocksRead || now.cpuTime-last.cpuTime > time.Duration(idleCPUShare*float64(timeoutExtensionInterval)) {
			notify(extendTimeout(timeoutExtension))
		}
		last = now
	}
}
