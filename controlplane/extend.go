package controlplane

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
	idle = 0.02
)

// work is the CPU time and disk reads of the process so far.
type work struct {
	cpu  time.Duration
	read int64 // blocks read from disk
}

// worked returns the resource usage of this process.
func worked() (work, error) {
	var u unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_SELF, &u); err != nil {
		return work{}, err
	}
	return work{cpu: time.Duration(u.Utime.Nano() + u.Stime.Nano()), read: u.Inblock}, nil
}

// extend calls notify to extend the start timeout after each interval in which the process has read from disk or used
// the CPU.
func extend(ctx context.Context, worked func() (work, error), tell func(state string)) {
	t := time.NewTicker(extendEvery)
	defer t.Stop()
	last, _ := worked()
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
		now, err := worked()
		if err != nil {
			return
		}
		if now.read != last.read || now.cpu-last.cpu > time.Duration(idle*float64(extendEvery)) {
			tell(fmt.Sprintf("EXTEND_TIMEOUT_USEC=%d", extendBy.Microseconds()))
		}
		last = now
	}
}
