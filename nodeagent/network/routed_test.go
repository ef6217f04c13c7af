package network

import "testing"

// A boot keeps the CNI configuration, so the network is ready before it has any route.
func TestRouted_FalseUntilTheFirstSync(t *testing.T) {
	a := newSite(t, VXLANAuto).hosts[0]
	booted, err := New(a.net.cfg)
	if err != nil {
		t.Fatal(err)
	}
	if booted.Ready() != nil || booted.Routed() || !a.net.Routed() {
		t.Errorf("got readiness %v and routed %t before a sync, and routed %t after it, want nil, false and true",
			booted.Ready(), booted.Routed(), a.net.Routed())
	}
}
