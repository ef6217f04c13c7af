// Package delay sleeps, polls and repeats until a context ends.
package delay

import (
	"context"
	"time"
)

// Sleep waits until d has passed or ctx has ended. It reports whether ctx is still active.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err() == nil
}

// Until calls done at once, even if ctx has ended, and again after each pause of interval. It reports whether done
// returned true before a pause found ctx ended.
func Until(ctx context.Context, interval time.Duration, done func() bool) bool {
	for !done() {
		if !Sleep(ctx, interval) {
			return false
		}
	}
	return true
}

// Repeat calls work at once, even if ctx has ended, and again after each pause of interval until ctx ends.
func Repeat(ctx context.Context, interval time.Duration, work func()) {
	work()
	for Sleep(ctx, interval) {
		work()
	}
}

// Follow calls work at once, after each signal on changed, and retryInterval after each failure, until ctx ends. report
// gets each error with the number of failures in a row.
func Follow(ctx context.Context, changed <-chan struct{}, retryInterval time.Duration, work func() error, report func(err error, failures int)) {
	for failures := 0; ctx.Err() == nil; {
		var retry <-chan time.Time
		if err := work(); err != nil {
			failures++
			retry = time.After(retryInterval)
			report(err, failures)
		} else {
			failures = 0
		}
		select {
		case <-ctx.Done():
		case <-retry:
		case <-changed:
		}
	}
}

// Poll is like Until for a check that can fail. It returns the check's first error, or that of ctx.
func Poll(ctx context.Context, interval time.Duration, check func(context.Context) (done bool, err error)) error {
	for {
		if done, err := check(ctx); done || err != nil {
			return err
		}
		if !Sleep(ctx, interval) {
			return ctx.Err()
		}
	}
}

// PollFor is like Poll, but ends after timeout.
func PollFor(ctx context.Context, interval, timeout time.Duration, check func(context.Context) (done bool, err error)) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return Poll(ctx, interval, check)
}
