package hostprobe

import (
	"net"
	"net/netip"
	"os/exec"
	"slices"
	"testing"

	"github.com/tripod-cluster/tripod/dataplane/nettest"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func TestMain(m *testing.M) { nettest.Main(m) }

func TestVirtualIP_FindsEveryClaimantAndAClosedPort(t *testing.T) {
	prerequisite.Programs(t, "ip")
	// The other end of the pair and its macvlan stand for two machines, because every interface answers for a local address.
	const setup = `ip link add near type veth peer name far address 00:00:5e:00:53:01
		ip link add second link far address 00:00:5e:00:53:02 type macvlan
		ip address add 192.0.2.11/24 dev near; ip address add 192.0.2.10/32 dev far
		for link in near far second; do ip link set $link up; done`
	if out, err := exec.Command("sh", "-ec", setup).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	want := []string{"00:00:5e:00:53:01", "00:00:5e:00:53:02"}
	if got, err := Claimants(t.Context(), netip.MustParseAddr("192.0.2.10")); err != nil || !slices.Equal(got, want) {
		t.Errorf("got the claimants %v, %v, want %v", got, err, want)
	}
	listener, err := net.Listen("tcp", "192.0.2.10:6443")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = listener.Close() }()
	for port, open := range map[int]bool{6443: true, 6444: false} {
		if got := VirtualIP(t.Context(), "192.0.2.10", port); (got.ConnectError == "") != open || !got.Configured || !slices.Equal(got.Claimants, want) {
			t.Errorf("port %d: got %+v, want open=%t and a configured address with both claimants", port, got, open)
		}
	}
}
