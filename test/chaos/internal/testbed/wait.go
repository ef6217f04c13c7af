package testbed

import (
	"context"
	"fmt"
	"time"
)

// patience is how long an operation is retried. It is generous, because the invariants are not about speed.
const patience = 6 * time.Minute

// Retry calls f every two seconds until it succeeds, as an operator repeats a command that an accident has
// interrupted. It gives up after six minutes, with the last error that the deadline did not cause.
func Retry(ctx context.Context, f func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var last error
	for {
		err := f(ctx)
		if err == nil {
			return nil
		}
		if last == nil || ctx.Err() == nil {
			last = err
		}
		if !Wait(ctx, 2*time.Second) {
			return fmt.Errorf("%w; last error: %w", ctx.Err(), last)
		}
	}
}

// Every calls f, with a pause between the calls, until ctx ends.
func Every(ctx context.Context, pause time.Duration, f func(context.Context)) {
	for {
		f(ctx)
		if !Wait(ctx, pause) {
			return
		}
	}
}

// Wait returns true after d, or false as soon as ctx ends.
func Wait(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return ctx.Err() == nil
	}
}

// RetryShell runs a script on a host until it succeeds.
func (b *Testbed) RetryShell(ctx context.Context, host int, script string) error {
	return Retry(ctx, func(ctx context.Context) error { return b.Shell(ctx, host, script) })
}

// RetryKubectl runs kubectl until it succeeds.
func (b *Testbed) RetryKubectl(ctx context.Context, args ...string) error {
	return Retry(ctx, func(ctx context.Context) error {
		_, err := b.Kubectl(ctx, args...)
		return err
	})
}
