package peer

import (
	"maps"
	"net/netip"
	"slices"
	"testing"
)

// Each of three monitors stays, moves to another address or is replaced by another host, while at most one is down.
func TestPlanMonitorChanges_KeepsTheQuorum(t *testing.T) {
	names := []string{"a", "b", "c"}
	oldAddress, newAddress := netip.MustParseAddrPort("192.0.2.1:3300"), netip.MustParseAddrPort("192.0.2.2:3300")
	for combination := range 3 * 3 * 3 {
		for _, down := range []string{"", "a", "b", "c"} {
			current, wanted := map[string]netip.AddrPort{}, map[string]netip.AddrPort{}
			for i, name := range names {
				current[name] = oldAddress
				switch []int{combination, combination / 3, combination / 9}[i] % 3 {
				case 0:
					wanted[name] = oldAddress
				case 1:
					wanted[name] = newAddress
				default:
					wanted["new-"+name] = newAddress
				}
			}
			running := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return name == down })
			changes := planMonitorChanges(current, wanted, running)
			for i, change := range changes {
				running = slices.DeleteFunc(running, func(name string) bool { return name == change.host })
				if change.remove {
					delete(current, change.host)
				} else if running = append(running, change.host); !current[change.host].IsValid() {
					current[change.host] = wanted[change.host]
				}
				if len(running) < 2 || 2*len(running) <= len(current) {
					t.Fatalf("with %q down, got %v of %v running after %v, want two and a majority", down, running, current, changes[:i+1])
				}
			}
			if !maps.Equal(current, wanted) || len(running) != len(wanted) {
				t.Errorf("with %q down, got %v of %v running after %v, want all of %v", down, running, current, changes, wanted)
			}
		}
	}
}
