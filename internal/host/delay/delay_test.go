package delay

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestSleep_EndsWithTheContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		for _, c := range []struct {
			duration, wantElapsed time.Duration
			want                  bool
		}{{time.Second, time.Second, true}, {time.Hour, 2 * time.Second, false}, {0, 0, false}} {
			start := time.Now()
			if got := Sleep(ctx, c.duration); got != c.want || time.Since(start) != c.wantElapsed {
				t.Errorf("Sleep(%v): got %v after %v, want %v after %v", c.duration, got, time.Since(start), c.want, c.wantElapsed)
			}
		}
	})
}

func TestUntil_PausesAfterEachCheck(t *testing.T) {
	for _, c := range []struct {
		name                 string
		timeout, wantElapsed time.Duration
		doneAt, wantChecks   int
		want                 bool
	}{
		{name: "done at once", timeout: time.Hour, doneAt: 1, wantChecks: 1, wantElapsed: time.Second, want: true},
		{name: "done later", timeout: time.Hour, doneAt: 3, wantChecks: 3, wantElapsed: 23 * time.Second, want: true},
		{name: "context ends", timeout: 15 * time.Second, doneAt: 3, wantChecks: 2, wantElapsed: 15 * time.Second},
		{name: "context has ended", timeout: 0, doneAt: 1, wantChecks: 1, wantElapsed: time.Second, want: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), c.timeout)
				defer cancel()
				start, checks := time.Now(), 0
				got := Until(ctx, 10*time.Second, func() bool {
					Sleep(t.Context(), time.Second)
					checks++
					return checks == c.doneAt
				})
				if got != c.want || checks != c.wantChecks || time.Since(start) != c.wantElapsed {
					t.Errorf("got %v after %d checks and %v, want %v after %d and %v",
						got, checks, time.Since(start), c.want, c.wantChecks, c.wantElapsed)
				}
			})
		})
	}
}

func TestRepeat_StartsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 25*time.Second)
		defer cancel()
		start := time.Now()
		var got []time.Duration
		Repeat(ctx, 10*time.Second, func() {
			got = append(got, time.Since(start))
			Sleep(t.Context(), time.Second)
		})
		if want := []time.Duration{0, 11 * time.Second, 22 * time.Second}; !slices.Equal(got, want) {
			t.Errorf("got calls at %v, want %v", got, want)
		}
	})
}

func TestFollow_RetriesOnlyAfterAFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		changed := make(chan struct{}, 1)
		time.AfterFunc(time.Minute, func() { changed <- struct{}{} })
		failure := errors.New("failure")
		results := []error{failure, failure, nil, failure, nil}
		start := time.Now()
		var calls []time.Duration
		var counts []int
		work := func() error {
			calls = append(calls, time.Since(start))
			return results[len(calls)-1]
		}
		Follow(ctx, changed, 10*time.Second, work, func(_ error, failures int) { counts = append(counts, failures) })
		if want := []time.Duration{0, 10 * time.Second, 20 * time.Second, 60 * time.Second, 70 * time.Second}; !slices.Equal(calls, want) {
			t.Errorf("got calls at %v, want %v", calls, want)
		}
		if want := []int{1, 2, 1}; !slices.Equal(counts, want) {
			t.Errorf("got the failure counts %v, want %v", counts, want)
		}
	})
}

func TestPollFor_ReturnsTheErrorOfTheCheckOrTheTimeout(t *testing.T) {
	failure := errors.New("failure")
	for _, c := range []struct {
		name           string
		done           bool
		checkErr, want error
		wantElapsed    time.Duration
	}{
		{name: "done", done: true},
		{name: "failed", checkErr: failure, want: failure},
		{name: "never done", want: context.DeadlineExceeded, wantElapsed: time.Minute},
	} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			err := PollFor(t.Context(), 7*time.Second, time.Minute, func(context.Context) (bool, error) { return c.done, c.checkErr })
			if !errors.Is(err, c.want) || time.Since(start) != c.wantElapsed {
				t.Errorf("%s: got %v after %v, want %v after %v", c.name, err, time.Since(start), c.want, c.wantElapsed)
			}
		})
	}
}
