package enroll

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/peer"
)

// A peer that is restored on a host with a different address advertises that address.
func TestRestore_UsesHostAddress(t *testing.T) {
	all, err := addresses()
	if err != nil || len(all) == 0 {
		t.Fatalf("this host has no address: %v", err)
	}
	here := all[0].Addr()
	id := peer.Identity{Name: "p", Address: "198.51.100.77", Cluster: peer.DefaultCluster()}
	var output strings.Builder
	printf := func(f string, a ...any) { fmt.Fprintf(&output, f, a...) }
	got, err := Place{}.resolveAddresses(peer.Default(), id, printf)
	if err != nil {
		t.Fatal(err)
	}
	if a, err := netip.ParseAddr(got.Address); err != nil || hasAddress(a) != nil || !strings.Contains(output.String(), "it was at 198.51.100.77") {
		t.Errorf("got address %s and output %q, want an address of this host and a notice", got.Address, output.String())
	}
	id.Address = here.String()
	if got, err := (Place{}).resolveAddresses(peer.Default(), id, printf); err != nil || got.Address != id.Address {
		t.Errorf("got %s, %v, want the existing address kept", got.Address, err)
	}
	id.Cluster.VIP = "198.51.100.10"
	if _, err := (Place{}).resolveAddresses(peer.Default(), id, printf); err == nil || !strings.Contains(err.Error(), "--vip none") {
		t.Errorf("virtual IP in another network: got %v, want a hint at --vip none", err)
	}
	if got, err := (Place{VIP: " None"}).resolveAddresses(peer.Default(), id, printf); err != nil || got.Cluster.VIP != "" {
		t.Errorf("--vip none: got %q, %v, want no virtual IP", got.Cluster.VIP, err)
	}
	if _, err := (Place{Advertise: "198.51.100.78", VIP: "none"}).resolveAddresses(peer.Default(), id, printf); err == nil || !strings.Contains(err.Error(), "does not have the address") {
		t.Errorf("address of another host: got %v, want it rejected", err)
	}
}
