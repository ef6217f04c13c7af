package driver

import (
	"context"
	"errors"
	"fmt"
	"time"
)

type disturbanceCheckContextKey struct{}

// WithDisturbanceCheck returns a context in which a failed command is repeated only if disturbed returns true for the
// time at which the attempt began.
func WithDisturbanceCheck(ctx context.Context, disturbed func(began time.Time) bool) context.Context {
	return context.WithValue(ctx, disturbanceCheckContextKey{}, disturbed)
}

// RetryCommand repeats a command as an operator does after an accident has interrupted it, and logs every failure.
func RetryCommand(ctx context.Context, command func(context.Context) error) error {
	return RetryCommandFor(ctx, retryTimeout, command)
}

// RetryCommandFor is RetryCommand with another time limit.
func RetryCommandFor(ctx context.Context, limit time.Duration, command func(context.Context) error) error {
	disturbed, _ := ctx.Value(disturbanceCheckContextKey{}).(func(time.Time) bool)
	return RetryFor(ctx, limit, func(ctx context.Context) error {
		began := time.Now()
		err := command(ctx)
		if err == nil || ctx.Err() != nil || errors.Is(err, ErrFinal) {
			return err
		}
		if disturbed != nil && !disturbed(began) {
			return fmt.Errorf("%w, because no other step explains the failure: %w", ErrFinal, err)
		}
		Logf("an attempt failed: %v", err)
		return err
	})
}

// RetryShell runs a script on a host with RetryCommand.
func (d *Driver) RetryShell(ctx context.Context, host int, script string) error {
	return RetryCommand(ctx, func(ctx context.Context) error { return d.Shell(ctx, host, script) })
}

// RetryKubectl runs kubectl with RetryCommand.
func (d *Driver) RetryKubectl(ctx context.Context, args ...string) error {
	return RetryCommand(ctx, func(ctx context.Context) error {
		_, err := d.Kubectl(ctx, args...)
		return err
	})
}
