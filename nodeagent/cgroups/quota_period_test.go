package cgroups

import "testing"

func TestSliceLimits_QuotaPeriod(t *testing.T) {
	for period, want := range map[uint64]uint64{0: 0, defaultQuota: 0, 20000: 20000} {
		var got uint64
		for _, p := range sliceLimits(Limits{CPUQuota: 10000, CPUPeriod: period}, true) {
			if p.Name == "CPUQuotaPeriodUSec" {
				got = p.Value.Value().(uint64)
			}
		}
		if got != want {
			t.Errorf("period %d: got the property %d, want %d", period, got, want)
		}
	}
}
