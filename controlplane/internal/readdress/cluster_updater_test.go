package readdress

import (
	"errors"
	"testing"

	"github.com/tripod-cluster/tripod/controlplane/internal/hostclient"
	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/internal/addressmap"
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
		want       peer.AddressState
	}{
		{"old", addressmap.NodeReply{}, hostclient.ErrUnreachable, peer.AddressUnreachable},
		{"old", addressmap.NodeReply{Address: "old"}, nil, peer.AddressPending},
		{"old", addressmap.NodeReply{Address: "old", Restarting: true}, nil, peer.AddressUpdating},
		{"old", addressmap.NodeReply{Address: "new"}, nil, peer.AddressUpdating},
		{"new", addressmap.NodeReply{}, errors.New("disk full"), peer.AddressUpdating},
		{"new", addressmap.NodeReply{Address: "new"}, nil, peer.AddressDone},
		{"old", addressmap.NodeReply{}, hostclient.ErrUnsupported, peer.AddressUpdating},
		{"new", addressmap.NodeReply{}, hostclient.ErrUnsupported, peer.AddressDone},
	} {
		if got := nodeState(transition{From: "old", To: "new"}, test.registered, test.reply, test.err); got != test.want {
			t.Errorf("got %s, want %+v", got, test)
		}
	}
}
