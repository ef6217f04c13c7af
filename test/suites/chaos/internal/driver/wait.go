package driver

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// retryTimeout is how long an operation is retried. It is generous, because the invariants are not about speed.
const retryTimeout = 6 * time.Minute

// ErrFinal marks an error after which nothing is retried.
var ErrFinal = errors.New("not retried")

// Retry calls f every two seconds until it succeeds.
// It gives up after six minutes, with the errors of the last attempts.
func Retry(ctx context.Context, f func(context.Context) error) error {
	return RetryFor(ctx, retryTimeout, f)
}

// RetryFor is Retry with another time limit.
func RetryFor(ctx context.Context, limit time.Duration, f func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	var last error
	for reported := time.Now(); ; {
		err := f(ctx)
		if err == nil || errors.Is(err, ErrFinal) {
			return err
		}
		if ctx.Err() != nil && last != nil {
			return fmt.Errorf("%w; interrupted attempt: %w; previous attempt: %w", ctx.Err(), err, last)
		}
		if time.Since(reported) > time.Minute {
			reported = time.Now()
			Logf("still retrying: %v", err)
		}
		if last = err; !Wait(ctx, 2*time.Second) {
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
