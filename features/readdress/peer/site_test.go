package peer

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/dynamic/fake"
	clienttesting "k8s.io/client-go/testing"
	"sigs.k8s.io/yaml"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/dataplane/nettest"
	"github.com/tripod-cluster/tripod/features/readdress/readdressapi"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/raftfsm"
	"github.com/tripod-cluster/tripod/store"
)

func TestMain(m *testing.M) { nettest.Main(m) }

const (
	oldNet, newNet = "192.0.2", "198.51.100"
	// unmovedRange is in the new subnet from the start.
	unmovedRange = "198.51.100.64/28"
	testCluster  = 7
)

// site simulates three peers with their files. Hosts reach each other only within a subnet, unless routed is set.
type site struct {
	t       *testing.T
	peers   []*sitePeer
	members []raftfsm.Member
	routed  bool
	records records.Store
	api     *fake.FakeDynamicClient
}

// sitePeer is a host, its running controld, and that daemon's Raft.
type sitePeer struct {
	*site
	*PeerUpdater
	dir, subnet, octet string
	starts             int
	successor          raftfsm.PeerID
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newSite(t *testing.T) *site {
	pool := &unstructured.Unstructured{}
	must(t, yaml.Unmarshal([]byte(`{apiVersion: network.tripod.dev/v1, kind: AddressPool, metadata: {name: main}, spec: {addresses: [192.0.2.128/28, `+unmovedRange+`]}}`), &pool.Object))
	lists := map[schema.GroupVersionResource]string{}
	for _, resource := range searchedResources {
		lists[resource] = resource.Resource + "List"
	}
	local := store.New(store.Options{})
	s := &site{t: t, records: records.Store{Local: local, Proposer: store.NewLocal(local)}, api: fake.NewSimpleDynamicClientWithCustomListKinds(runtime.NewScheme(), lists, pool)}
	for i := 1; i <= 3; i++ {
		p := &sitePeer{site: s, dir: t.TempDir(), subnet: oldNet, octet: fmt.Sprint(".1", i)}
		member := raftfsm.Member{ID: raftfsm.PeerID(i), Name: fmt.Sprint("host", i), PeerAddr: p.address() + ":2380", Voter: true}
		id := peer.Identity{ID: member.ID.String(), Name: member.Name, Address: p.address(), Cluster: peer.DefaultCluster()}
		id.Cluster.VIP = oldNet + ".10"
		must(t, peer.WriteIdentity(p.dir, id))
		must(t, os.WriteFile(filepath.Join(p.dir, "config"), []byte(poolLine), 0o600))
		must(t, os.WriteFile(filepath.Join(p.dir, "kubeconfig"), []byte("clusters:\n- cluster:\n    server: https://192.0.2.10:6443\n"), 0o600))
		p.start()
		s.peers, s.members = append(s.peers, p), append(s.members, member)
	}
	return s
}

// poolLine must never change, because an edit would set the pool.
const poolLine = "loadBalancerAddresses: [192.0.2.200/29]\n"

func (p *sitePeer) address() string { return p.subnet + p.octet }

func (p *sitePeer) file(name string) string {
	text, err := os.ReadFile(filepath.Join(p.dir, name))
	must(p.t, err)
	return string(text)
}

func (p *sitePeer) start() {
	cfg := peer.Config{StateDir: p.dir}
	must(p.t, UpdateFiles(cfg, filepath.Join(p.dir, "config"), filepath.Join(p.dir, "kubeconfig")))
	id, err := peer.ReadIdentity(p.dir)
	must(p.t, err)
	state, err := Open(p.dir, id)
	must(p.t, err)
	state.hostAddresses = func() ([]netip.Addr, error) { return addresses(p.address()), nil }
	state.hasLink = func(vip string) bool { return strings.HasPrefix(vip, p.subnet) }
	state.setCondition(p.hasQuorum, "")
	p.PeerUpdater = &PeerUpdater{State: state, Raft: p, CheckNextStart: func() error { return nil }, Log: slog.New(slog.DiscardHandler)}
	p.starts++
}

func (p *sitePeer) reaches(other *sitePeer) bool { return p.routed || p.subnet == other.subnet }

func (p *sitePeer) hasQuorum() bool {
	return slices.ContainsFunc(p.peers, func(other *sitePeer) bool { return other != p && p.reaches(other) })
}

func (p *sitePeer) Members() []raftfsm.Member  { return slices.Clone(p.members) }
func (p *sitePeer) Expected() []raftfsm.Member { return nil }
func (p *sitePeer) ClusterID() uint64          { return testCluster }
func (p *sitePeer) IsLeader() bool             { return true }

func (p *sitePeer) TransferLeadership(_ context.Context, to raftfsm.PeerID) error {
	p.successor = to
	return nil
}

func (p *sitePeer) Exchange(_ context.Context, member raftfsm.PeerID, addr string, message []byte) ([]byte, error) {
	other := p.peers[member-1]
	if !p.reaches(other) || !slices.Contains(append(p.State.AlternateAddresses(member, addr), addr), other.address()+":2380") {
		return nil, errors.New("no route to host")
	}
	return other.State.HandleExchange(message)
}

func (p *sitePeer) client() (dynamic.Interface, error) {
	if !p.hasQuorum() {
		return nil, errors.New("no quorum")
	}
	return p.api, nil
}

func (p *sitePeer) service() *Service {
	return &Service{
		State: p.State, Raft: p, Config: (&feature.Peer{}).CurrentConfig, Records: p.records, API: p.client, APINames: func() ([]string, error) { return nil, nil },
		ListHosts: func(context.Context) (hostclient.Hosts, error) { return hostclient.Hosts{}, nil },
	}
}

func (p *sitePeer) readdress(rules string) error {
	_, err := p.service().submit(p.t.Context(), readdressapi.ReaddressRequest{Mapping: strings.Fields(rules)})
	return err
}

func (p *sitePeer) cancel() error {
	_, err := p.service().cancel(p.t.Context())
	return err
}

// settle lets the daemons work. Each peer that has a quorum leads in turn.
func (s *site) settle() {
	for range 3 {
		for i, p := range slices.Backward(s.peers) {
			_, err := p.adoptRestoredVIP(p.service().exchange(s.t.Context(), nil))
			must(s.t, err)
			restart, err := p.applyDue(s.t.Context())
			must(s.t, err)
			if restart {
				p.start()
			}
			if p.hasQuorum() {
				s.members[i].PeerAddr = p.State.identity.Address + ":2380"
			}
			if moves := p.State.get().applied(); len(moves) > 0 {
				leader := ClusterUpdater{State: p.State, Raft: p, Records: s.records, API: p.client, Nodes: func() ([]*corev1.Node, bool) { return nil, true }}
				_, err = leader.reconcile(s.t.Context(), moves)
				must(s.t, err)
			}
		}
	}
}

func (s *site) move(subnet string, peers ...*sitePeer) {
	for _, p := range peers {
		p.subnet = subnet
	}
	s.settle()
}

func (s *site) objectsChanged() bool {
	return slices.ContainsFunc(s.api.Actions(), func(a clienttesting.Action) bool { return a.GetVerb() == "update" })
}

// expectAt checks that all peers, their files and the pool are in a subnet, and that nothing remains to be done.
func (s *site) expectAt(subnet string) {
	s.t.Helper()
	for _, p := range s.peers {
		id, files := p.State.identity, p.file("config")+p.file("kubeconfig")
		if id.Address != subnet+p.octet || id.Cluster.VIP != subnet+".10" || files != poolLine+"clusters:\n- cluster:\n    server: https://"+subnet+".10:6443\n" {
			s.t.Errorf("%s: got the address %s, the virtual IP %s and the files %q, want all in %s except the line of the pool", id.Name, id.Address, id.Cluster.VIP, files, subnet)
		}
		if status, err := p.service().status(s.t.Context(), false); err != nil || status.Phase != readdressapi.ReaddressComplete || len(p.State.Warnings()) > 0 {
			s.t.Errorf("%s: got %+v, %v and the warnings %v, want a complete change", id.Name, status, err, p.State.Warnings())
		}
	}
	pool, err := s.api.Resource(addressPools).Get(s.t.Context(), "main", metav1.GetOptions{})
	must(s.t, err)
	if got, _, _ := unstructured.NestedStringSlice(pool.Object, "spec", "addresses"); !slices.Equal(got, []string{subnet + ".128/28", unmovedRange}) {
		s.t.Errorf("got the pool %v, want its first range in %s and its second unchanged", got, subnet)
	}
}
