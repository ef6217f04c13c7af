package failuredetector

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestCoalesce_OneCallPerBurst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var calls atomic.Int32
		trigger := coalesceCalls(func() { calls.Add(1) })
		for range 5000 {
			trigger()
		}
		time.Sleep(time.Second)
		trigger()
		time.Sleep(time.Second)
		if got := calls.Load(); got != 2 {
			t.Errorf("got %d calls, want 2: one for the burst and one for the later trigger", got)
		}
	})
}
