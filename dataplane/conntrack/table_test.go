package conntrack

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"runtime"
	"slices"
	"testing"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func TestCleanConcurrently_MatchesUnfilteredListing(t *testing.T) {
	prerequisite.Namespaces(t)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	runtime.LockOSThread() // The thread and its namespace end with the test.
	must(unix.Unshare(unix.CLONE_NEWNET))
	c, err := New()
	must(err)
	defer c.Close()
	for family, format := range map[dataplane.Family]string{dataplane.IPv4: "10.%d.0.%d", dataplane.IPv6: "fd00:%d::%d"} {
		addr := func(network, host int) netip.Addr { return netip.MustParseAddr(fmt.Sprintf(format, network, host+1)) }
		r, selected := rand.New(rand.NewPCG(1, 1)), 0
		const flows = 2000 // enough for several datagrams
		for i := range uint16(flows) {
			protocol, port, client := []uint8{unix.IPPROTO_UDP, unix.IPPROTO_TCP}[r.IntN(2)], uint16(53+r.IntN(2)), addr(1, 0).AsSlice()
			f := &netlink.ConntrackFlow{FamilyType: uint8(family), TimeOut: 3600,
				Forward: netlink.IPTuple{Protocol: protocol, SrcIP: client, SrcPort: i + 1, DstIP: addr(96, r.IntN(2)).AsSlice(), DstPort: port},
				Reverse: netlink.IPTuple{Protocol: protocol, SrcIP: addr(244, r.IntN(4)).AsSlice(), SrcPort: 53, DstIP: client, DstPort: i + 1}}
			if protocol == unix.IPPROTO_TCP {
				f.ProtoInfo = &netlink.ProtoInfoTCP{State: nl.TCP_CONNTRACK_SYN_SENT}
			} else if port == 53 {
				selected++
			}
			must(c.h.ConntrackCreate(netlink.ConntrackTable, netlink.InetFamily(family), f))
		}
		listed := 0
		must(c.table.list(selector{uint8(family), unix.IPPROTO_UDP, 53}, func([]byte) bool { listed++; return true }))
		if listed != selected {
			t.Errorf("%s: the kernel listed %d entries, want only the %d for UDP port 53", family, listed, selected)
		}

		// The Service gains an endpoint after its cleaning was queued.
		endpoints := []dataplane.Endpoint{{Addr: netip.AddrPortFrom(addr(244, 0), 53), Ready: true}, {Addr: netip.AddrPortFrom(addr(244, 1), 53), Ready: true}}
		programmed := &dataplane.Service{ID: dataplane.ID{Protocol: dataplane.UDP, Family: family}, ClusterIP: addr(96, 0), ServicePort: 53, Endpoints: endpoints}
		queued := *programmed
		queued.Endpoints = endpoints[:1]
		count := func() (valid, stale int) {
			all, err := c.h.ConntrackTableList(netlink.ConntrackTable, netlink.InetFamily(family))
			must(err)
			valid = len(slices.DeleteFunc(all, newFilter(family, []*dataplane.Service{programmed}).MatchConntrackFlow))
			return valid, len(all) - valid
		}
		wantValid, wantDeleted := count()
		deleted, err := c.CleanConcurrently(t.Context(), []*dataplane.Service{&queued}, func(dataplane.ID) *dataplane.Service { return programmed })
		must(err)
		if valid, stale := count(); deleted == 0 || deleted != wantDeleted || valid != wantValid || stale != 0 {
			t.Errorf("%s: got %d deleted, %d valid and %d stale entries, want %d, %d and 0", family, deleted, valid, stale, wantDeleted, wantValid)
		}
	}
}
