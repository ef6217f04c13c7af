package failuredetector

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestCoalesce_OneCallPerBurst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		calls := 0
		trigger := coalesceCalls(func() { calls++ })
		for range 5000 {
			trigger()
		}
		time.Sleep(time.Second)
		trigger()
		time.Sleep(time.Second)
		if calls != 2 {
			t.Errorf("got %d calls, want 2: one for the burst and one for the later trigger", calls)
		}
	})
}
