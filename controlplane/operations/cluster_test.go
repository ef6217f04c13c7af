package operations_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/dynamic"
	dynamicfake "k8s.io/client-go/dynamic/fake"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/tripod-cluster/tripod/api/autoscaling"
	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/api/siteconfig"
	"github.com/tripod-cluster/tripod/controlplane/clusterversion"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/controlplane/localapi"
	"github.com/tripod-cluster/tripod/controlplane/operations"
	"github.com/tripod-cluster/tripod/controlplane/secretstore"
	"github.com/tripod-cluster/tripod/features/applications"
	"github.com/tripod-cluster/tripod/features/backup/peer/coordinator"
	cephpeer "github.com/tripod-cluster/tripod/features/ceph/peer"
	fencingpeer "github.com/tripod-cluster/tripod/features/fencing/peer"
	networkspeer "github.com/tripod-cluster/tripod/features/networks/peer"
	"github.com/tripod-cluster/tripod/features/power"
	"github.com/tripod-cluster/tripod/features/power/peer/nodepower"
	"github.com/tripod-cluster/tripod/features/power/peer/poweroff"
	"github.com/tripod-cluster/tripod/features/power/sitepower"
	readdresspeer "github.com/tripod-cluster/tripod/features/readdress/peer"
	"github.com/tripod-cluster/tripod/features/security/peer/certs"
	"github.com/tripod-cluster/tripod/features/security/peer/encryption"
	"github.com/tripod-cluster/tripod/features/security/peer/hardening"
	"github.com/tripod-cluster/tripod/features/security/securityapi"
	siteconfigpeer "github.com/tripod-cluster/tripod/features/siteconfig/peer"
	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/features/upgrade"
	"github.com/tripod-cluster/tripod/features/upgrade/minorupgrade"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/kube/apisupport"
	"github.com/tripod-cluster/tripod/internal/kube/kubeversion"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/raftfsm"
	"github.com/tripod-cluster/tripod/store"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

var (
	discard      = slog.New(slog.DiscardHandler)
	sharedBundle = sync.OnceValues(func() (*pki.Bundle, error) { return pki.NewBundle(time.Now()) })
)

// cluster has the peers a, b and c with their real features on one store, and the nodes c and worker. No background task
// runs, so an operation stays unfinished once it has started.
type cluster struct {
	readdresspeer.Raft // Only the methods below are called.
	records            records.Store
	members            []raftfsm.Member
	down               string // the name of an unreachable peer
	peers              []*testPeer
	nodes              []*corev1.Node
	hosts              *power.Hosts
}

type testPeer struct {
	*cluster
	registry  *operations.Registry
	admin     http.Handler
	addresses *readdresspeer.State
	upgrades  *upgrade.Coordinator
	keys      *encryption.Manager
	fencing   *fencingpeer.Manager
	networks  *networkspeer.Manager
	backups   coordinator.Runs
	storage   cephpeer.ChangeStore
}

func (c *cluster) ID() uint64                                      { return 1 }
func (c *cluster) ClusterID() uint64                               { return 1 }
func (c *cluster) IsLeader() bool                                  { return true }
func (c *cluster) Members() []raftfsm.Member                       { return c.members }
func (c *cluster) Expected() []raftfsm.Member                      { return nil }
func (c *cluster) Snapshot() (string, error)                       { return "", nil }
func (c *cluster) Metrics(context.Context, string) (string, error) { return "", nil }
func (c *cluster) Peers(context.Context) []upgrade.Member          { return nil }

func (c *cluster) Kube() (kubernetes.Interface, []*corev1.Node, []*corev1.Pod, error) {
	return c.hosts.Kube, nil, nil, nil
}

func (c *cluster) cachedNodesAndPods() (kubernetes.Interface, []*corev1.Node, []*podtable.Row, error) {
	return c.hosts.Kube, nil, nil, nil
}

func (c *cluster) Status(context.Context) (s raftfsm.Status) {
	for _, m := range c.members {
		s.Peers = append(s.Peers, raftfsm.PeerStatus{Member: m, Reachable: m.Name != c.down, Version: kubeversion.Built.String()})
	}
	return s
}

func (c *cluster) Exchange(_ context.Context, id raftfsm.PeerID, _ string, message []byte) ([]byte, error) {
	return c.peers[id-1].addresses.HandleExchange(message)
}

func (c *cluster) memberNames() map[string]string {
	names := map[string]string{}
	for _, m := range c.members {
		names[m.ID.String()] = m.Name
	}
	return names
}

func (c *cluster) listHosts(context.Context) (hostclient.Hosts, error) {
	return hostclient.Hosts{Nodes: hostclient.Nodes(c.nodes)}, nil
}

func (c *cluster) powerHosts() (*power.Hosts, error) { return c.hosts, nil }

// Send implements hostapi.Target for the peer's admin routes.
func (p *testPeer) Send(_ hostapi.Spec, r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	p.admin.ServeHTTP(w, r)
	return w.Result(), nil
}

func newCluster(t *testing.T) *cluster {
	local := store.New(store.Options{})
	c := &cluster{records: records.Store{Local: local, Proposer: store.NewLocal(local)}}
	values := map[string]any{"/tripod/supply/items/libc": supply.Item{Name: "libc_2_all", Control: "Package: libc\n"}}
	for i, name := range []string{"a", "b", "c"} {
		id := raftfsm.PeerID(i + 1)
		c.members = append(c.members, raftfsm.Member{ID: id, Name: name, Voter: true, PeerAddr: fmt.Sprintf("127.0.0.%d:2380", i+1)})
		values[security.PeerReportsPrefix+id.String()] = map[string]any{"format": security.Format, "version": kubeversion.Built.String()}
		values["/tripod/kubernetes/peers/"+id.String()] = map[string]kubeversion.Minor{"minor": kubeversion.Built - 1}
	}
	values[siteconfig.RecordKey] = siteconfig.Record{Format: siteconfig.Format, Generation: 1}
	values[clusterversion.Key] = clusterversion.Record{Minor: kubeversion.Built - 1}
	must(t, c.records.Write(t.Context(), values))
	c.addNodes(t)
	for _, m := range c.members {
		c.addPeer(t, m)
	}
	keys := c.peers[0].keys
	keys.Start(t.Context())() // This creates the first key.
	must(t, records.Store{Local: local, Proposer: keys.Keyring}.Write(t.Context(), map[string]any{"/registry/secrets/default/s": "secret"}))
	return c
}

func (c *cluster) addNodes(t *testing.T) {
	var nodes, machines []runtime.Object
	for i, name := range []string{"c", "worker"} {
		node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name}}
		node.Status.Addresses = []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: fmt.Sprintf("192.0.2.%d", i+1)}}
		object, err := (&machine.Machine{ObjectMeta: node.ObjectMeta, Spec: machine.Spec{IPMI: &machine.IPMI{}}}).ToUnstructured()
		must(t, err)
		c.nodes, nodes, machines = append(c.nodes, node), append(nodes, node), append(machines, object)
	}
	membership := nodepower.Membership{Raft: c}
	c.hosts = &power.Hosts{
		Machines: machine.Client{Dynamic: dynamicfake.NewSimpleDynamicClient(runtime.NewScheme(), machines...)}, Kube: fake.NewSimpleClientset(nodes...),
		Nodes: func() []*corev1.Node { return c.nodes }, Peers: membership.Peers, Voters: membership.Voters,
	}
}

func (c *cluster) addPeer(t *testing.T, member raftfsm.Member) {
	dir, yes := t.TempDir(), func() bool { return true }
	id := peer.Identity{ID: member.ID.String(), Name: member.Name, Address: strings.TrimSuffix(member.PeerAddr, ":2380"), Cluster: peer.DefaultCluster()}
	host := certs.Host{PKI: pki.Dir(filepath.Join(dir, "pki")), Identity: id, Log: discard}
	bundle, err := sharedBundle()
	must(t, err)
	must(t, bundle.Write(host.PKI))
	must(t, host.Ensure())
	registry := &operations.Registry{Self: id.Name, Records: c.records, Raft: c}
	p := &testPeer{cluster: c, registry: registry}

	cas := certs.NewManager(certs.Config{
		Operations: registry, Host: host, Raft: c, Store: c.records.Local, Proposer: c.records.Proposer, Ready: yes, MemberNames: c.memberNames,
		API: &localapi.Handle{Waiting: func() string { return "the API" }},
	})
	must(t, cas.Rotator.Settle(t.Context(), false))
	p.keys = &encryption.Manager{
		Operations: registry, ChangeDocument: cas.Rotator.Change, Leading: yes, Quota: 1 << 30, Log: discard,
		Keyring: &encryption.Keyring{Store: c.records.Local, Proposer: c.records.Proposer, PKI: host.PKI, Required: yes},
	}
	p.networks = &networkspeer.Manager{
		Operations: registry, Identity: id, StateDir: dir, Raft: c, ReadIndex: c.records.ReadIndex, Rotator: cas.Rotator, Log: discard,
		NodeCertificates: func(context.Context) ([]securityapi.Certificates, error) { return nil, nil },
	}
	p.upgrades = &upgrade.Coordinator{Operations: registry, Records: c.records, Supply: &supply.Replicator{Records: c.records}, Cluster: c, Log: discard}
	p.fencing = fencingpeer.New(fencingpeer.Config{Operations: registry, Records: c.records, ClusterID: c.ClusterID, Log: discard})
	settings, err := hardening.Open(dir, id, discard)
	must(t, err)
	settings.Connect(hardening.Dependencies{
		Operations: registry, Records: c.records, Raft: c, Kube: c.cachedNodesAndPods, HasRecoveryKey: yes,
		CheckNextStart: func() error { return nil }, PrepareAPI: func(context.Context, bool) error { return nil },
	})
	p.addresses, err = readdresspeer.Open(dir, id)
	must(t, err)
	moves := &readdresspeer.Service{
		Operations: registry, State: p.addresses, Raft: c, Records: c.records, ListHosts: c.listHosts, APINames: host.PKI.APINames,
		Config: (&feature.Peer{}).CurrentConfig,
		API:    func() (dynamic.Interface, error) { return nil, errors.New("no API server") },
	}
	nodePower := &nodepower.Manager{Operations: registry, Hosts: c.powerHosts}
	site := poweroff.New(poweroff.Config{
		Operations: registry, StateDir: dir, RuntimeDir: dir, Records: c.records, ClusterID: c.ClusterID, Voters: c.hosts.Voters, ListHosts: c.listHosts,
		Boot: sitepower.CurrentBoot(), Power: c.powerHosts, Pods: func() ([]*podtable.Row, error) { return nil, nil }, Log: discard,
	})
	minor := minorupgrade.New(minorupgrade.Config{
		Operations: registry, Records: c.records, Raft: c, UpgradePlan: p.upgrades.PlanVersion, CheckNextStart: func() error { return nil },
		Client:       func() (kubernetes.Interface, error) { return c.hosts.Kube, nil },
		Applications: func(context.Context) (map[string]*applications.Record, error) { return nil, nil },
		Support:      func(m kubeversion.Minor) apisupport.Support { return apisupport.Support{Version: m} },
		Snapshot:     func(context.Context) (string, error) { return "", nil },
	})
	p.backups = coordinator.Runs{Records: c.records, Operations: registry, ClusterID: c.ClusterID, Destination: func() string { return "disk" }}
	p.storage = cephpeer.ChangeStore{Records: c.records, Operations: registry, ClusterID: c.ClusterID, UpgradePlan: p.upgrades.PlanVersion}
	siteSettings := newSiteSettings(t, p, id, dir)
	registry.Sources = map[operation.Kind]operations.Source{
		operation.Reconfigure:   siteSettings.Operations[operation.Reconfigure],
		operation.StorageChange: p.storage.Unfinished,
		operation.MinorUpgrade:  minor.Unfinished,
		operation.Upgrade:       p.upgrades.Unfinished,
		operation.Hardening:     settings.Unfinished,
		operation.NetworkChange: p.networks.Unfinished,
		operation.Readdress:     moves.Unfinished,
		operation.PeerPower:     nodePower.Unfinished,
		operation.ScaleDown:     func(context.Context) ([]operation.Status, error) { return autoscaling.ScaleDowns(c.nodes), nil },
		operation.KeyRotation:   p.keys.Unfinished,
		operation.CARotation:    cas.Unfinished,
		operation.Poweroff:      site.Unfinished,
		operation.Backup:        p.backups.Source(operation.Backup),
		operation.BackupVerify:  p.backups.Source(operation.BackupVerify),
	}
	p.admin = hostapi.NewMux(hostapi.AdminSocket, slices.Concat(cas.Routes(), p.networks.Routes(), settings.Routes(), moves.Routes(), nodePower.Routes(), site.Routes(), minor.Feature().Routes, siteSettings.Routes))
	c.peers = append(c.peers, p)
}

func newSiteSettings(t *testing.T, p *testPeer, id peer.Identity, dir string) feature.Feature {
	config := peer.Default()
	config.StateDir = dir
	m, err := siteconfigpeer.Open(siteconfig.HostFileOf(config), "", id, discard)
	must(t, err)
	accept := func(peer.Config) error { return nil }
	m.Connect(siteconfigpeer.Dependencies{
		Secrets: &secretstore.Store{Records: p.records, Keyring: p.keys.Keyring}, Raft: p.cluster, Operations: p.registry,
		Live: feature.NewLiveConfig(config), Check: accept, CheckIgnored: accept,
	})
	return m.Feature()
}
