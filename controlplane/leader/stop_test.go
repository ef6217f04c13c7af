package leader

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestWaitForStop_DoesNotCountTheWaitForACPU(t *testing.T) {
	const never = time.Hour
	for _, c := range []struct {
		name               string
		cpuWait, stopAfter time.Duration
		want               bool
		wantAfter          time.Duration
	}{
		{"idle process, prompt tasks", 0, time.Second, true, time.Second},
		{"idle process, stuck task", 0, never, false, stopTimeout},
		{"overloaded process, slow tasks", time.Second - stopStep, 40 * time.Second, true, 40 * time.Second},
		{"overloaded process, stuck task", time.Second - stopStep, never, false, maxStopTime},
		{"tasks stop while the process is paused", 5 * time.Minute, time.Minute, true, 5*time.Minute + stopStep},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				done, start := make(chan struct{}), time.Now()
				defer time.AfterFunc(c.stopAfter, func() { close(done) }).Stop()
				got := waitForStop(done, func() { time.Sleep(c.cpuWait) })
				if after := time.Since(start); got != c.want || after != c.wantAfter {
					t.Errorf("got %t after %v, want %t after %v", got, after, c.want, c.wantAfter)
				}
			})
		})
	}
}
