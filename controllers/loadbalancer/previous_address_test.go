package loadbalancer

import (
	"slices"
	"testing"
)

func TestPlan_RestoredServicePrefersItsPreviousAddress(t *testing.T) {
	pools := []*addressPool{{name: "office", ranges: parseRanges(t, "192.0.2.100-192.0.2.110")}}
	holder := newTestService(1, func(s *service) { s.assignedAddrs = parseAllocations("192.0.2.104") })
	for previous, want := range map[string]string{"192.0.2.105": "192.0.2.105", "192.0.2.104": "192.0.2.100", "198.51.100.7": "192.0.2.100"} {
		restored := newTestService(2, func(s *service) { s.previousAddrs = parseAllocations(previous) })
		if got := planAllocations([]*service{holder, restored}, pools, nil)[restored.uid].addresses; !slices.Equal(got, parseAllocations(want)) {
			t.Errorf("previous address %s: got %v, want %s", previous, got, want)
		}
	}
}
