package nodeagent

import (
	"testing"
	"time"
)

// A probe's initial delay counts from this start time.
func TestWorker_StartDuringObservationIsNotBackdated(t *testing.T) {
	h, p := newHost(t), podOf("p", "-/-/-/-")
	h.run(p)
	n := agentOn(t, h, t.TempDir())
	h.mu.Lock()
	h.beforeListContainers = func() {
		h.beforeListContainers = nil
		for _, c := range h.containers {
			c.StartedAt = time.Now().UnixNano()
		}
	}
	h.mu.Unlock()
	n.tell(p)
	w := n.workers.get(p.UID)
	observed, err := w.obs.Observe(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	w.times.Date(&observed, time.Now())
	if c := observed.Containers[0]; c.Began.Before(c.StartedAt) {
		t.Errorf("got the start time %v, want %v or later", c.Began, c.StartedAt)
	}
}
