package poll

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// failureRecorder keeps the message of Fatalf instead of failing the test.
type failureRecorder struct {
	testing.TB
	message string
}

func (r *failureRecorder) Fatalf(format string, args ...any) {
	r.message = fmt.Sprintf(format, args...)
}

// withTimeoutScale runs f on a fake clock, with the given value of the scale variable.
func withTimeoutScale(t *testing.T, scale string, f func(*testing.T)) {
	t.Helper()
	t.Setenv(timeoutScaleEnvVar, scale)
	synctest.Test(t, f)
}

func TestUntil_ReturnsWhenTheConditionHolds(t *testing.T) {
	for name, c := range map[string]struct {
		options []Option
		want    []int64 // the time of each check, in milliseconds
	}{
		"true at once":     {nil, []int64{0}},
		"growing interval": {nil, []int64{0, 1, 3, 7, 15, 31, 51, 71}},
		"fixed interval":   {[]Option{Every(time.Second)}, []int64{0, 1000, 2000}},
	} {
		t.Run(name, func(t *testing.T) {
			withTimeoutScale(t, "", func(t *testing.T) {
				start := time.Now()
				var got []int64
				Until(t, time.Minute, "the last check", func() bool {
					got = append(got, time.Since(start).Milliseconds())
					return len(got) >= len(c.want)
				}, c.options...)
				if !slices.Equal(got, c.want) {
					t.Errorf("got checks at %v ms, want %v", got, c.want)
				}
			})
		})
	}
}

func TestUntil_FailureReportsTheLastResult(t *testing.T) {
	withTimeoutScale(t, "", func(t *testing.T) {
		calls := 0
		count := func() int { calls++; return calls }
		const timeout = 2 * time.Second
		every := Every(time.Second)
		for want, wait := range map[string]func(testing.TB){
			"ready: timed out after 2s: the condition is still false": func(t testing.TB) {
				Until(t, timeout, "ready", func() bool { return false }, every)
			},
			"ready: timed out after 2s: attempt 3": func(t testing.TB) {
				UntilNoError(t, timeout, "ready", func() error { return fmt.Errorf("attempt %d", count()) }, every)
			},
			"replicas: timed out after 2s: got 3, want 4": func(t testing.TB) {
				UntilEqual(t, timeout, "replicas", 4, count, every)
			},
			"": func(t testing.TB) { UntilEqual(t, timeout, "replicas", 3, count, every) },
		} {
			calls = 0
			r := &failureRecorder{TB: t}
			wait(r)
			if r.message != want {
				t.Errorf("got failure %q, want %q", r.message, want)
			}
		}
	})
}

func TestWait_ScalesTheTimeout(t *testing.T) {
	for scale, want := range map[string]time.Duration{"": 10 * time.Second, "3": 30 * time.Second, "0.5": 5 * time.Second} {
		withTimeoutScale(t, scale, func(t *testing.T) {
			start := time.Now()
			err := Wait(10*time.Second, func() error { return io.EOF }, Every(time.Second))
			if got := time.Since(start); got != want || !errors.Is(err, io.EOF) {
				t.Errorf("scale %q: got %v after %v, want an error that wraps EOF after %v", scale, err, got, want)
			}
		})
	}
}

func TestWait_RefusesAnInvalidScale(t *testing.T) {
	for _, scale := range []string{"slow", "0", "-1", "NaN", "Inf", "1001"} {
		t.Setenv(timeoutScaleEnvVar, scale)
		if err := Wait(time.Second, func() error { return nil }); err == nil || !strings.Contains(err.Error(), timeoutScaleEnvVar) {
			t.Errorf("scale %q: got %v, want an error that names %s", scale, err, timeoutScaleEnvVar)
		}
	}
}
