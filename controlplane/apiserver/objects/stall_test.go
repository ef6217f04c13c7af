package objects_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

// When many watches resume at once, an overloaded server can take longer than the usual 5 s to run their handlers.
func TestWatch_StallTimeoutIsLongerAtTheStart(t *testing.T) {
	const events, buffered = 64, 16
	for _, tc := range []struct {
		name       string
		missed     bool // the changes precede the watch
		readBefore int  // the number of events that are read before the pause
		pause      time.Duration
		survives   bool
	}{
		{name: "late first read of missed changes", missed: true, pause: 10 * time.Second, survives: true},
		{name: "pause within missed changes", missed: true, readBefore: 3, pause: 10 * time.Second, survives: true},
		{name: "late first read of new changes", pause: 10 * time.Second, survives: true},
		{name: "pause within new changes", readBefore: 3, pause: 10 * time.Second},
		{name: "missed changes are never read", missed: true, pause: 31 * time.Second},
		{name: "new changes are never read", pause: 31 * time.Second},
	} {
		t.Run(tc.name, func(t *testing.T) {
			r := podRig(t)
			synctest.Test(t, func(t *testing.T) {
				r.t = t
				pods, from := r.newResource(), r.store.Revision()
				var want []string
				createPods := func() {
					for i := range events {
						r.putPod("here", fmt.Sprintf("%02d", i), "", nil)
						want = append(want, fmt.Sprintf("ADDED %02d %d", i, r.store.Revision()))
					}
				}
				if tc.missed {
					createPods()
				}
				w := startWatch(t.Context(), t, pods, root, podListOptions("", "", from))
				if !tc.missed {
					createPods()
				}
				expectWatchEvents(t, w, want[:tc.readBefore]...)
				time.Sleep(tc.pause) // advances the fake clock
				if !tc.survives {
					want = append(want[:tc.readBefore+buffered], watchEndedMarker)
				}
				expectWatchEvents(t, w, want[tc.readBefore:]...)
			})
		})
	}
}
