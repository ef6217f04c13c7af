package ipvs

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// The elements fill many batches, of which some fail completely, and the dump has several datagrams.
func TestSendAll_ReportsExactlyTheRefusedRequests(t *testing.T) {
	s := testSets(t, dataplane.IPv4)
	_, err := s.ensure()
	must(t, err)
	var all, want, got []entry
	for i := range 4000 {
		e := in(setActive, key(netip.MustParseAddr("10.96.0.1"), uint16(i+1), dataplane.TCP))
		if i < 500 || i%7 == 0 {
			e.set = "MISSING"
			want = append(want, e)
		}
		all = append(all, e)
	}
	must(t, sendAll(s.sock, ipsetSubsystem|nl.IPSET_CMD_ADD, 0, all, encodeEntry, func(e entry, _ error) error {
		got = append(got, e)
		return nil
	}))
	if !slices.Equal(got, want) {
		t.Errorf("got %d refused requests, want the %d for the missing set", len(got), len(want))
	}
	if err := s.putAll(all, true); !absent(err) {
		t.Errorf("got %v, want an error for the missing set", err)
	}
	listed, err := s.list(setActive)
	must(t, err)
	for _, e := range all {
		if want := e.set == setActive; listed[e] != want {
			t.Fatalf("port %d: got listed=%v, want %v", e.port, listed[e], want)
		}
	}
}

func TestKnownAddresses_IgnoresRenewalsAndLinkLocalAddresses(t *testing.T) {
	known := knownAddresses{}
	for i, c := range []struct {
		prefix      string
		added, want bool
	}{
		{"192.0.2.1/32", true, true}, {"192.0.2.1/32", true, false}, {"192.0.2.1/32", false, true}, {"192.0.2.1/32", true, true},
		{"192.0.2.2/24", false, true}, {"fe80::1/64", true, false},
	} {
		prefix, err := netlink.ParseIPNet(c.prefix)
		must(t, err)
		if got := known.update(netlink.AddrUpdate{LinkAddress: *prefix, NewAddr: c.added}); got != c.want {
			t.Errorf("notification %d: got %v, want %v", i, got, c.want)
		}
	}
}
