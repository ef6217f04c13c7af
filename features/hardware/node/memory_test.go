package node

import (
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

func TestMemory_Counters(t *testing.T) {
	const mc0 = "devices/system/edac/mc/mc0"
	h := newFakeHost(t)
	checker, now := memoryChecker{sysfs: h.sysfs}, time.Now()
	wantWarnings(t, checker.check(now))
	h.write(mc0, map[string]string{
		"ce_count": "40", "ue_count": "0", "seconds_since_reset": "31536000",
		"dimm0/dimm_label": "CPU0_A1", "dimm0/dimm_ce_count": "0", "dimm1/dimm_label": "CPU0_B1", "dimm1/dimm_ce_count": "40",
	})
	wantWarnings(t, checker.check(now)) // They are spread over a year.
	h.write(mc0, map[string]string{"ce_count": "41"})
	wantWarnings(t, checker.check(now))
	h.write(mc0, map[string]string{"ce_count": "50", "dimm1/dimm_ce_count": "50"})
	wantWarnings(t, checker.check(now), "memory-corrected-errors mc0: the memory controller mc0 has corrected 50 errors, with 10 or more in a day; modules: CPU0_B1 (50)")
	wantWarnings(t, checker.check(now.Add(day)))

	h.write(mc0, map[string]string{"seconds_since_reset": "3600"})
	wantWarnings(t, (&memoryChecker{sysfs: h.sysfs}).check(now), "memory-corrected-errors") // noded has restarted.
	h.write(mc0, map[string]string{"ce_count": "1", "ue_count": "1", "seconds_since_reset": "5", "dimm0/dimm_ue_count": "1"})
	wantWarnings(t, checker.check(now), "memory-uncorrected-errors mc0: data in memory may be corrupt: the controller mc0 has an uncorrected error count of 1; modules: CPU0_A1 (1)")
}

func TestProperty_BurstMeansEnoughErrorsInTheLastDay(t *testing.T) {
	property.Check(t, 100, func(t *rapid.T) {
		var counter correctedErrors
		var all []time.Time
		now := time.Unix(0, 0)
		for range 30 {
			now = now.Add(time.Duration(rapid.IntRange(0, 30).Draw(t, "hours")) * time.Hour)
			for range rapid.IntRange(0, 15).Draw(t, "errors") {
				all = append(all, now)
			}
			recent := 0
			for _, at := range all {
				if now.Sub(at) < day {
					recent++
				}
			}
			if got := counter.observe(int64(len(all)), now); got != (recent >= correctedPerDay) {
				t.Fatalf("got %t with %d errors in the last day", got, recent)
			}
		}
	})
}
