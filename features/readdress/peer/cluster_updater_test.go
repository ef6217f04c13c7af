package peer

import (
	"context"
	"errors"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/features/readdress/addressmap"
	"github.com/tripod-cluster/tripod/features/readdress/readdressapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/hostapi/hostapitest"
)

func TestListNodes_CombinesMoves(t *testing.T) {
	nodes := []hostclient.Host{{Name: "worker", Address: "192.0.2.14"}}
	for second, want := range map[string]string{
		"198.51.100.0/24=203.0.113.0/24": "203.0.113.14",
		"198.51.100.0/24=192.0.2.0/24":   "192.0.2.14",
		"192.0.2.14=198.51.100.77":       "198.51.100.77",
		"198.51.100.11=198.51.100.21":    "198.51.100.14",
	} {
		if got := listNodes(nil, nodes, historyOf(t, siteMapping, second).Moves)["worker"].To; got != want {
			t.Errorf("after %s: got %s, want %s", second, got, want)
		}
	}
}

func TestNodeState_DoneOnlyWhenRegistered(t *testing.T) {
	for _, test := range []struct {
		registered string
		reply      addressmap.NodeReply
		err        error
		want       readdressapi.AddressState
	}{
		{"old", addressmap.NodeReply{}, hostapi.ErrUnreachable, readdressapi.AddressUnreachable},
		{"old", addressmap.NodeReply{Address: "old"}, nil, readdressapi.AddressPending},
		{"old", addressmap.NodeReply{Address: "old", Restarting: true}, nil, readdressapi.AddressUpdating},
		{"old", addressmap.NodeReply{Address: "new"}, nil, readdressapi.AddressUpdating},
		{"new", addressmap.NodeReply{}, errors.New("disk full"), readdressapi.AddressUpdating},
		{"new", addressmap.NodeReply{Address: "new"}, nil, readdressapi.AddressDone},
		{"old", addressmap.NodeReply{}, hostapi.ErrUnsupported, readdressapi.AddressUpdating},
		{"new", addressmap.NodeReply{}, hostapi.ErrUnsupported, readdressapi.AddressDone},
	} {
		if got := nodeState(transition{From: "old", To: "new"}, test.registered, test.reply, test.err); got != test.want {
			t.Errorf("got %s, want %+v", got, test)
		}
	}
}

func TestReconcile_NodeIsNotDoneWithEarlierMappings(t *testing.T) {
	const thirdNet, address = "203.0.113", "10.9.0.4"
	s := newSite(t)
	p := s.peers[0]
	must(t, p.readdress(siteMapping))
	s.move(newNet, s.peers...)
	must(t, p.readdress(newNet+".0/24="+thirdNet+".0/24"))
	s.routed = true
	s.move(thirdNet, s.peers[:2]...)
	moves := p.State.get().applied()
	if len(moves) != 2 {
		t.Fatalf("got %d applied moves, want 2", len(moves))
	}
	record, version, err := readProgress(s.records)
	must(t, err)
	record.NodesListed, record.ObjectsUpdated = idsOf(moves), idsOf(moves[:1])
	record.Nodes = map[string]nodeProgress{"worker": {transition: transition{From: address, To: address}}}
	must(t, s.records.Write(t.Context(), map[string]any{progressKey: record}, version))

	node := &corev1.Node{Status: corev1.NodeStatus{Addresses: []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: address}}}}
	node.Name = "worker"
	expect := func(condition string, leader *sitePeer, wantMappings, wantPending int) {
		t.Helper()
		mappings := 0
		u := ClusterUpdater{State: leader.State, Raft: leader, Records: s.records, API: leader.client}
		u.Nodes = func() ([]*corev1.Node, bool) { return []*corev1.Node{node}, true }
		u.Target = func(hostclient.Host) hostapi.Target {
			return hostapitest.Func[addressmap.NodeUpdate, addressmap.NodeReply](func(_ context.Context, _ string, update addressmap.NodeUpdate) (addressmap.NodeReply, error) {
				mappings = len(update.Mappings)
				return addressmap.NodeReply{Address: address}, nil
			})
		}
		got, err := u.reconcile(t.Context(), leader.State.get().applied())
		if err != nil || mappings != wantMappings || len(got.Nodes) != wantPending {
			t.Fatalf("%s: got %d mappings sent, %d pending nodes and %v, want %d and %d", condition, mappings, len(got.Nodes), err, wantMappings, wantPending)
		}
	}
	s.peers[1].subnet = "10.9.1" // No peer dials this subnet.
	expect("an exchange fails", p, 0, 1)
	s.peers[1].subnet = thirdNet
	expect("the leader has not moved", s.peers[2], 0, 1)
	expect("a majority confirms both moves", p, 2, 0)
}
