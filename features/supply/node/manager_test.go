package node

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestMirrorResync_RetriesSoonAfterAFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s supplyState
		updates := make(chan time.Time)
		failures := 2
		go s.resync(t.Context(), func() {
			s.mu.Lock()
			s.mirrorConfigError = ""
			if failures--; failures >= 0 {
				s.mirrorConfigError = "read-only file system"
			}
			s.mu.Unlock()
			updates <- time.Now()
		})
		last := <-updates
		for _, want := range []time.Duration{15 * time.Second, 15 * time.Second, 5 * time.Minute} {
			next := <-updates
			if got := next.Sub(last); got != want {
				t.Errorf("got an update after %s, want it after %s", got, want)
			}
			last = next
		}
	})
}
