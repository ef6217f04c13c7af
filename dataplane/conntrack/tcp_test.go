package conntrack

import (
	"net"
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

func TestClean_DeletesOnlyUnrepliedTCPToUnreachableHost(t *testing.T) {
	prerequisite.Namespaces(t)
	runtime.LockOSThread() // the thread, and its namespace, end with the test
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		t.Fatalf("make a network namespace (the test needs root): %v", err)
	}
	c, err := New()
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	const healthy, silent = "10.244.1.2", "10.244.2.2"
	client := net.ParseIP("10.244.0.2").To4()
	for port, f := range map[uint16]struct {
		backend string
		state   uint8
	}{1: {silent, nl.TCP_CONNTRACK_SYN_SENT}, 2: {silent, nl.TCP_CONNTRACK_ESTABLISHED}, 3: {healthy, nl.TCP_CONNTRACK_SYN_SENT}} {
		if err := c.h.ConntrackCreate(netlink.ConntrackTable, unix.AF_INET, &netlink.ConntrackFlow{
			FamilyType: unix.AF_INET, TimeOut: 120, ProtoInfo: &netlink.ProtoInfoTCP{State: f.state},
			Forward: netlink.IPTuple{Protocol: unix.IPPROTO_TCP, SrcIP: client, SrcPort: port, DstIP: net.ParseIP("10.96.0.2").To4(), DstPort: 80},
			Reverse: netlink.IPTuple{Protocol: unix.IPPROTO_TCP, SrcIP: net.ParseIP(f.backend).To4(), SrcPort: 80, DstIP: client, DstPort: port},
		}); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := c.Clean(t.Context(), []*dataplane.Service{{
		ID: dataplane.ID{Protocol: dataplane.TCP, Family: dataplane.IPv4}, ClusterIP: netip.MustParseAddr("10.96.0.2"), ServicePort: 80,
		Endpoints: []dataplane.Endpoint{
			{Addr: netip.MustParseAddrPort(healthy + ":80"), Ready: true},
			{Addr: netip.MustParseAddrPort(silent + ":80"), Ready: true, Silent: true},
		},
	}}); err != nil {
		t.Fatal(err)
	}
	flows, err := c.h.ConntrackTableList(netlink.ConntrackTable, unix.AF_INET)
	if err != nil {
		t.Fatal(err)
	}
	var got []uint16
	for _, f := range flows {
		got = append(got, f.Forward.SrcPort)
	}
	if slices.Sort(got); !slices.Equal(got, []uint16{2, 3}) {
		t.Errorf("got flows from ports %v, want [2 3]", got)
	}
}
