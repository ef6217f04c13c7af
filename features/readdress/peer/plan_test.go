package peer

import (
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/readdress/readdressapi"
)

func TestPreflight_RefusesUnsafeMoves(t *testing.T) {
	elsewhere := threePeers()
	elsewhere[2].HostAddresses = addresses("203.0.113.13")
	site, collision := historyOf(t, siteMapping).last(), historyOf(t, "192.0.2.11=192.0.2.12").last()
	for want, err := range map[string]error{
		"but 203.0.113.13":       checkPeers(site, elsewhere),
		"add 192.0.2.13=NEW":     checkPeers(collision, elsewhere),
		"would both have":        checkCollisions(statusOf(collision, threePeers(), progress{}).Changes),
		"pod or Service network": checkNetworks(mustParse(t, "192.0.2.0/24=10.244.3.0/24"), peer.DefaultCluster()),
	} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}

func TestStatus_FollowsAMoveOfOnePeer(t *testing.T) {
	m, peers, record := historyOf(t, "192.0.2.13=192.0.2.23").last(), threePeers(), progress{}
	expect := func(when string, want readdressapi.ReaddressPhase) {
		t.Helper()
		if got := statusOf(m, peers, record); got.Phase != want {
			t.Errorf("%s: got %+v, want the phase %s", when, got, want)
		}
	}
	expect("at first", readdressapi.ReaddressPlanned)
	peers[2].HostAddresses = addresses("192.0.2.23")
	expect("the host has its new address", readdressapi.ReaddressInProgress)
	for i := range peers {
		peers[i].Applied = []string{m.ID}
	}
	peers[2].Address, record.ObjectsUpdated = "192.0.2.23", []string{m.ID}
	expect("Raft has the old address", readdressapi.ReaddressInProgress)
	peers[2].raftAddress, record.Nodes = "192.0.2.23", map[string]nodeProgress{"worker": {State: readdressapi.AddressUnreachable}}
	expect("a node is off", readdressapi.ReaddressPartial)
	record.Nodes = nil
	expect("at the end", readdressapi.ReaddressComplete)
}
