package aligned

import (
	"context"
	"time"

	"github.com/tripod-cluster/tripod/internal/host/delay"
)

// origin is the last whole second of the wall clock before the process started. Later steps of that clock do not move it.
var origin = func() time.Time {
	now := time.Now()
	return now.Add(-time.Duration(now.Nanosecond()))
}()

// Shorten takes less than a second off a pause, so that it ends at one of the whole seconds that all callers share. It
// leaves a pause below one second as it is. Hosts with synchronized clocks wake together, so it is not for requests to
// other hosts.
func Shorten(pause time.Duration) time.Duration {
	if pause < time.Second {
		return pause
	}
	excess := (time.Since(origin) + pause) % time.Second
	if excess < 0 { // A simulated clock may be before the origin.
		excess += time.Second
	}
	return pause - excess
}

// Tick is like time.Tick with each pause shortened by Shorten. It stops when ctx ends.
func Tick(ctx context.Context, interval time.Duration) <-chan struct{} {
	ticks := make(chan struct{}, 1)
	go func() {
		for delay.Sleep(ctx, Shorten(interval)) {
			select {
			case ticks <- struct{}{}:
			default:
			}
		}
	}()
	return ticks
}
