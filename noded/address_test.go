package noded

import (
	"net/netip"
	"testing"
)

func TestFirstNonVirtualAddress_SkipsVirtualIPs(t *testing.T) {
	for _, x := range []struct {
		addrs []string
		want  string
	}{
		{[]string{"192.0.2.100/32", "192.0.2.1/24", "192.0.2.2/24"}, "192.0.2.1"},
		{[]string{"192.0.2.1/24", "192.0.2.100/32"}, "192.0.2.1"},
		{[]string{"10.0.0.5/32", "10.0.0.9/32"}, "10.0.0.5"},
	} {
		var all []netip.Prefix
		for _, s := range x.addrs {
			all = append(all, netip.MustParsePrefix(s))
		}
		if got := firstNonVirtualAddress(all); got.String() != x.want {
			t.Errorf("%v: got %s, want %s", x.addrs, got, x.want)
		}
	}
}
