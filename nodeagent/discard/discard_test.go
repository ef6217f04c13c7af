package discard

import (
	"testing"
	"time"
)

func TestPauseAfterAbort_GrowsWithTheCostUpToASecond(t *testing.T) {
	for took, want := range map[time.Duration]time.Duration{0: abortInterval, 10 * time.Millisecond: 200 * time.Millisecond, time.Minute: time.Second} {
		if got := pauseAfterAbort(took); got != want {
			t.Errorf("after %v: got a pause of %v, want %v", took, got, want)
		}
	}
}
