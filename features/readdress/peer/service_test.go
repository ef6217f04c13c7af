package peer

import (
	"context"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/dynamic/fake"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/pool"
	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/features/readdress/readdressapi"
	"github.com/tripod-cluster/tripod/raftfsm"
)

func TestService_PlanWaitsForAPeerThatHasNotRejoined(t *testing.T) {
	self := raftfsm.Member{ID: 1, PeerAddr: "127.0.0.1:2380"}
	absent := raftfsm.Member{ID: 2, Name: "host2", PeerAddr: "192.0.2.12:2380"}
	state, err := Open(t.TempDir(), peer.Identity{ID: self.ID.String(), Address: "127.0.0.1"})
	if err != nil {
		t.Fatal(err)
	}
	plan := move{Mapping: mustParse(t, siteMapping), Peers: map[string]transition{absent.ID.String(): {From: "192.0.2.12", To: "198.51.100.12"}}}
	if err := state.adopt(history{}.with(plan)); err != nil {
		t.Fatal(err)
	}
	service := Service{State: state, Raft: fakeRaft{members: []raftfsm.Member{self}, expected: []raftfsm.Member{absent}}}

	if got := statusOf(state.get().History.last(), service.exchange(t.Context(), nil), progress{}); got.Phase != readdressapi.ReaddressPlanned {
		t.Errorf("got the phase %s, want %s", got.Phase, readdressapi.ReaddressPlanned)
	}
	if got, err := state.get().History.cancelled(service.exchange(t.Context(), nil), progress{}); err != nil || !got.last().isCancellation() {
		t.Errorf("got %+v, %v, want a cancellation that host2 can apply if it has moved", got, err)
	}
}

func TestService_RefusesTheAddressOfALoadBalancer(t *testing.T) {
	balancer := &unstructured.Unstructured{Object: map[string]any{"apiVersion": "v1", "kind": "Service"}}
	balancer.SetName("shop")
	balancer.SetAnnotations(map[string]string{pool.GivenKey: "192.0.2.200@main"})
	service := Service{
		State: &State{},
		API: func() (dynamic.Interface, error) {
			return fake.NewSimpleDynamicClient(runtime.NewScheme(), balancer), nil
		},
		ListHosts: func(context.Context) (hostclient.Hosts, error) { return hostclient.Hosts{}, nil },
	}
	m := newMove(mustParse(t, "192.0.2.13=192.0.2.200"), nil, threePeers(), "")
	if _, err := service.preflight(t.Context(), &m, threePeers(), nil); err == nil || !strings.Contains(err.Error(), "Service shop would both have") {
		t.Errorf("got %v, want a refusal that names the Service", err)
	}
	moved := []readdressapi.AddressChange{{Kind: "Service", Name: "shop", From: "192.0.2.200", To: "192.0.2.201"}}
	if got := service.keptAddresses(t.Context(), moved); len(got) != 0 {
		t.Errorf("got the kept addresses %v, want none for a Service that moves", got)
	}
}
