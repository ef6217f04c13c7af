package alive

import (
	"net/netip"
	"testing"
	"time"
)

func TestWatch_IsolatedUntilAnotherHostRecovers(t *testing.T) {
	w, err := New(Config{Self: one})
	if err != nil {
		t.Fatal(err)
	}
	w.Set(map[string]netip.Addr{"two": two})
	now := time.Now()
	for _, step := range []struct {
		name                         string
		lasts                        time.Duration
		answers, isolated, returning bool
	}{
		{"before the partition", time.Second, true, false, false},
		{"during it", 2 * maxBriefOutage, false, true, false},
		{"just after it", time.Second, true, true, true},
		{"when the host has settled", podStatusDelay, true, false, false},
	} {
		for end := now.Add(step.lasts); now.Before(end); now = now.Add(pingInterval) {
			if w.table.evaluateRound(now); step.answers {
				w.table.onReply(two, now)
				w.table.onDialResponse(two, true, now)
			}
		}
		if isolated, returning := w.Isolated(), w.Returning("two"); isolated != step.isolated || returning != step.returning {
			t.Errorf("%s: got isolated %v, returning %v; want %v, %v", step.name, isolated, returning, step.isolated, step.returning)
		}
	}
}
