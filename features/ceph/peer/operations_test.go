package peer

import (
	"errors"
	"net/netip"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/features/readdress/readdressapi"
)

func connectionWithMonitorOnA() connection {
	return connection{SetUpByTripod: true, Hosts: []string{"a", "b"}, Monitors: map[string]netip.AddrPort{"a": netip.MustParseAddrPort("192.0.2.1:3300")}}
}

func TestCheckAddressChange_RefusesOnlyAddressesInUse(t *testing.T) {
	silent := errors.New("no answer")
	for name, c := range map[string]struct {
		host, from  string
		disksErr    error
		wantRefused bool
	}{
		"monitor":                         {"a", "192.0.2.1", nil, true},
		"OSD":                             {"b", "192.0.2.2", nil, true},
		"daemons that have moved":         {"b", "192.0.2.20", nil, false},
		"no answer, host with daemons":    {"b.example", "192.0.2.20", silent, true},
		"no answer, host without daemons": {"c", "192.0.2.3", silent, false},
	} {
		hosts, disks := []readdressapi.AddressChange{{Name: c.host, From: c.from}}, []netip.Addr{netip.MustParseAddr("192.0.2.2")}
		if err := connectionWithMonitorOnA().checkAddressChange(hosts, disks, c.disksErr); (err != nil) != c.wantRefused {
			t.Errorf("%s: got %v, want refused=%t", name, err, c.wantRefused)
		}
	}
}

func TestMovedMonitors_NeedAnotherAddressAndNoQuorumMembership(t *testing.T) {
	for _, c := range []struct {
		address string
		quorum  []string
		want    int
	}{{"192.0.2.1", nil, 0}, {"192.0.2.9", []string{"a"}, 0}, {"192.0.2.9", nil, 1}} {
		node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "a"}, Status: corev1.NodeStatus{Addresses: []corev1.NodeAddress{{Address: c.address}}}}
		if got := movedMonitors(connectionWithMonitorOnA(), c.quorum, []*corev1.Node{node}); len(got) != c.want {
			t.Errorf("%+v: got %v, want %d warnings", c, got, c.want)
		}
	}
}
