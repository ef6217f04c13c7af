package node

import (
	"testing"
	"time"
)

func TestSeconds_NeedsASample(t *testing.T) {
	for _, c := range []struct{ elapsed, done, total, want int64 }{
		{60, 30, 48 << 20, 0}, {1, 25, 100, 0}, {60, 0, 0, 0}, {60, 200, 100, 0}, {60, 25, 100, 180},
	} {
		if got := secondsLeft(time.Duration(c.elapsed)*time.Second, c.done, c.total); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}
