package alive

import (
	"net/netip"
	"testing"
	"time"
)

func TestWatch_IsolatedUntilAReturningHostCounts(t *testing.T) {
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
		{"during it", 2 * blink, false, true, false},
		{"just after it", time.Second, true, true, true},
		{"when the host has settled", settles, true, false, false},
	} {
		for end := now.Add(step.lasts); now.Before(end); now = now.Add(every) {
			if w.table.round(now); step.answers {
				w.table.answered(two, now)
				w.table.spoke(two, true, now)
			}
		}
		if isolated, returning := w.Isolated(), w.Returning("two"); isolated != step.isolated || returning != step.returning {
			t.Errorf("%s: got isolated %v, returning %v; want %v, %v", step.name, isolated, returning, step.isolated, step.returning)
		}
	}
}
