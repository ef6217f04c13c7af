package peer

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/features/readdress/readdressapi"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

const hostByHost = "192.0.2.11=198.51.100.11 192.0.2.12=198.51.100.12 192.0.2.13=198.51.100.13"

func TestPreflight_UnusableVirtualIP(t *testing.T) {
	prerequisite.Programs(t, "ip")
	t.Cleanup(func() { must(t, exec.Command("ip", "link", "delete", "site0").Run()) })
	must(t, exec.Command("sh", "-ec", "ip link add site0 type veth; ip address add 192.0.2.11/24 dev site0").Run())
	service := newSite(t).peers[0].service()
	for _, test := range [][2]string{
		{siteMapping, "[] <nil>"},
		{"192.0.2.13=192.0.2.23", "[] <nil>"},
		{hostByHost, "the virtual IP 192.0.2.10 stays in 192.0.2.0/24"},
		{hostByHost, "addresses 192.0.2.128/28 stay in"},
		{"192.0.2.10-192.0.2.12=198.51.100.10-198.51.100.12", "these peers stay: host3"},
		{"192.0.2.10=192.0.2.255", "broadcast address of 192.0.2.0/24: map the virtual IP"},
		{"192.0.2.10=192.0.2.0", "broadcast address of 192.0.2.0/24: map the virtual IP"},
		{siteMapping + " 192.0.2.10=198.51.100.255", "broadcast address if the new subnet is also a /24"},
	} {
		status, err := service.submit(t.Context(), readdressapi.ReaddressRequest{Mapping: strings.Fields(test[0]), DryRun: true})
		if got := fmt.Sprint(status.Notes, err); !strings.Contains(got, test[1]) {
			t.Errorf("%s: got %s, want %q", test[0], got, test[1])
		}
	}
	back, holder := transition{From: "198.51.100.10", To: "192.0.2.10"}, []peerView{{peerReport: peerReport{Settings: &settings{VIP: "192.0.2.10"}}}}
	if err := checkVIP(t.Context(), back, transition{To: "192.0.2.11"}, holder, addresses("192.0.2.10 192.0.2.11")); err != nil {
		t.Errorf("got %v for an address that the leader holds, want no error", err)
	}
}

func TestStatus_IncompleteWhileTheVirtualIPIsLeftBehind(t *testing.T) {
	s := newSite(t)
	must(t, s.peers[0].readdress(hostByHost))
	s.move(newNet, s.peers...)
	if got, err := s.peers[0].service().status(t.Context(), false); err != nil || got.Phase != readdressapi.ReaddressInProgress || !strings.Contains(got.Waiting, "readdress 192.0.2.10=NEW") {
		t.Errorf("got %+v, %v, want a change that waits for a mapping of the virtual IP", got, err)
	}
}
