package delay

import (
	"context"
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
