package peer

import (
	"strconv"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

func TestProperty_AKeyWaitsExactlyWhileItHasTooManyRecentFailures(t *testing.T) {
	property.Check(t, 200, func(t *rapid.T) {
		l, now, failed := limiter{maxFailures: 3}, time.Now(), map[string][]time.Time{}
		for range 60 {
			now = now.Add(rapid.SampledFrom([]time.Duration{0, time.Second, time.Minute, 5 * time.Minute}).Draw(t, "pause"))
			key := rapid.SampledFrom([]string{"a", "b"}).Draw(t, "key")
			var want time.Duration
			if n := len(failed[key]); n >= l.maxFailures {
				want = max(0, failed[key][n-l.maxFailures].Add(failureWindow).Sub(now))
			}
			wait, _ := l.begin(key, now)
			switch {
			case wait != want:
				t.Fatalf("got the wait %v, want %v", wait, want)
			case wait > 0:
			case rapid.Bool().Draw(t, "succeeds"):
				l.cancel(key, now)
			default:
				failed[key] = append(failed[key], now)
			}
		}
	})
}

func TestLimiter_BoundsItsKeys(t *testing.T) {
	l := limiter{maxFailures: 1, maxKeys: 10}
	for i := range 100 {
		l.begin(strconv.Itoa(i), time.Now())
	}
	if len(l.keys) != 10 {
		t.Errorf("got %d keys, want 10", len(l.keys))
	}
}
