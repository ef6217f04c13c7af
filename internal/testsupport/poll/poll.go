// Package poll lets a test wait for a condition instead of sleeping for a fixed time.
//
// The condition runs in the caller's goroutine, so it may call t.Fatal and stays in the
// caller's network namespace. The package starts no goroutine and shares no timer, so
// inside a testing/synctest bubble it waits on the bubble's clock.
//
// The environment variable TRIPOD_TEST_TIMEOUT_SCALE multiplies every timeout, for
// example by 3 on a slow machine.
package poll

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"testing"
	"time"
)

const (
	timeoutScaleEnvVar = "TRIPOD_TEST_TIMEOUT_SCALE"
	maxTimeoutScale    = 1000
)

// An Option changes how often a condition is checked.
type Option func(*backoff)

// backoff is the pause between two checks. It starts at first and doubles up to limit.
type backoff struct{ first, limit time.Duration }

// Every pauses for interval between two checks. Use it for a condition that is expensive,
// such as one that starts a process. Without it, the pause grows from 1 ms to 20 ms.
func Every(interval time.Duration) Option {
	return func(s *backoff) { *s = backoff{interval, interval} }
}

// Until waits until condition returns true, and fails the test after timeout. The failure
// message includes what, which describes the expected state.
func Until(t testing.TB, timeout time.Duration, what string, condition func() bool, options ...Option) {
	t.Helper()
	UntilNoError(t, timeout, what, func() error {
		if !condition() {
			return errConditionFalse
		}
		return nil
	}, options...)
}

var errConditionFalse = errors.New("the condition is still false")

// UntilNoError waits until check returns nil, and fails the test with the last error
// after timeout.
func UntilNoError(t testing.TB, timeout time.Duration, what string, check func() error, options ...Option) {
	t.Helper()
	if err := Wait(timeout, check, options...); err != nil {
		t.Fatalf("%s: %v", what, err)
	}
}

// UntilEqual waits until get returns want, and fails the test with the last value after
// timeout.
func UntilEqual[T comparable](t testing.TB, timeout time.Duration, what string, want T, get func() T, options ...Option) {
	t.Helper()
	UntilNoError(t, timeout, what, func() error {
		if got := get(); got != want {
			return fmt.Errorf("got %#v, want %#v", got, want)
		}
		return nil
	}, options...)
}

// Wait calls check until it returns nil. After timeout, it returns an error that wraps
// the last error of check. It is for callers that must not call t.Fatal, such as other
// goroutines. Wait calls check at least once and never interrupts it.
func Wait(timeout time.Duration, check func() error, options ...Option) error {
	timeout, err := scaleTimeout(timeout)
	if err != nil {
		return err
	}
	s := backoff{time.Millisecond, 20 * time.Millisecond}
	for _, option := range options {
		option(&s)
	}
	start := time.Now()
	for pause := s.first; ; pause = min(2*pause, s.limit) {
		err := check()
		if err == nil {
			return nil
		}
		if time.Since(start) >= timeout {
			return fmt.Errorf("timed out after %v: %w", timeout, err)
		}
		time.Sleep(pause)
	}
}

// scaleTimeout multiplies timeout by the factor in the environment.
func scaleTimeout(timeout time.Duration) (time.Duration, error) {
	value := os.Getenv(timeoutScaleEnvVar)
	if value == "" {
		return timeout, nil
	}
	if factor, err := strconv.ParseFloat(value, 64); err == nil && factor > 0 && factor <= maxTimeoutScale {
		return time.Duration(float64(timeout) * factor), nil
	}
	return 0, fmt.Errorf("%s is %q: set it to a number above 0 and at most %d, or unset it", timeoutScaleEnvVar, value, maxTimeoutScale)
}
