package status

import (
	"context"
	"crypto/tls"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/controlplane/operations"
	"github.com/tripod-cluster/tripod/controlplane/readiness"
	"github.com/tripod-cluster/tripod/features/power"
	"github.com/tripod-cluster/tripod/features/power/peer/nodepower"
	restorepeer "github.com/tripod-cluster/tripod/features/restore/peer"
	"github.com/tripod-cluster/tripod/internal/testsupport/faultyapi"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
	"github.com/tripod-cluster/tripod/raftfsm"
	"github.com/tripod-cluster/tripod/store"
)

// openLeader returns the leader of a cluster with one peer.
func openLeader(t *testing.T) (*raftfsm.Node, *store.Store) {
	t.Helper()
	free, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	if err := free.Close(); err != nil {
		t.Fatal(err)
	}
	address, data := free.Addr().String(), store.New(store.Options{})
	node, err := raftfsm.Open(raftfsm.Config{
		Dir: t.TempDir(), ID: 1, Name: "a", Store: data, ListenPeer: address, AdvertisePeer: address,
		HeartbeatTimeout: 100 * time.Millisecond, Logger: slog.New(slog.DiscardHandler),
		TLS: func() (server, client *tls.Config, err error) { return &tls.Config{}, &tls.Config{}, nil },
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = node.Close() })
	if err := node.Bootstrap(t.Context()); err != nil {
		t.Fatal(err)
	}
	poll.Until(t, time.Minute, "the peer leads", node.IsLeader)
	return node, data
}

type clientOnlyAPI struct {
	feature.API
	client kubernetes.Interface
}

func (a clientOnlyAPI) Client() (kubernetes.Interface, error) { return a.client, nil }
func (a clientOnlyAPI) CachedNodes() []*corev1.Node           { return nil }

// healthyLists has the answers of a healthy cluster, by resource.
var healthyLists = map[string]string{
	"nodes":                `{"apiVersion": "v1", "kind": "NodeList"}`,
	"namespaces":           `{"apiVersion": "v1", "kind": "NamespaceList"}`,
	"machines":             `{"apiVersion": "tripod.dev/v1", "kind": "MachineList", "items": []}`,
	"csistoragecapacities": `{"apiVersion": "storage.k8s.io/v1", "kind": "CSIStorageCapacityList"}`,
	"pods":                 `{"apiVersion": "v1", "kind": "PodList"}`,
}

func serveLists(lists map[string]string) func(*http.Request) (*http.Response, error) {
	return func(r *http.Request) (*http.Response, error) {
		if list, found := lists[filepath.Base(r.URL.Path)]; found {
			return faultyapi.Response(http.StatusOK, list), nil
		}
		return faultyapi.Response(http.StatusNotFound, ""), nil
	}
}

// newCollector returns the collector of a peer that is starting, with the features whose checks use the API.
func newCollector(node *raftfsm.Node, data *store.Store, transport http.RoundTripper) *Collector {
	config := &rest.Config{Host: "http://api.invalid", Transport: transport, QPS: -1}
	api := clientOnlyAPI{client: kubernetes.NewForConfigOrDie(config)}
	listPods := func(ctx context.Context) ([]operation.Status, error) {
		_, err := api.client.CoreV1().Pods("").List(ctx, metav1.ListOptions{})
		return nil, err
	}
	p := &feature.Peer{
		Identity: peer.Identity{ID: node.ID().String(), Name: "a", Address: "127.0.0.1"},
		Raft:     node, Store: data, API: api, Hosts: &hostclient.Client{},
		Readiness:  readiness.NewTracker(node, nil, 2380, slog.New(slog.DiscardHandler)),
		Operations: &operations.Registry{Sources: feature.Operations{operation.Upgrade: listPods}},
	}
	hostPower := &nodepower.Manager{Hosts: func() (*power.Hosts, error) {
		return &power.Hosts{Machines: machine.Client{Dynamic: dynamic.NewForConfigOrDie(config)}}, nil
	}}
	var features feature.List
	c := New(p, func() feature.List { return features }, func() []peer.DutyStatus { return nil })
	features = feature.List{c.Feature(), hostPower.Feature(api), restorepeer.Feature(api.Client)}
	return c
}

// clusterProblems omits the problems of the machine that runs the test.
func clusterProblems(s peer.Status) []health.Warning {
	return slices.DeleteFunc(health.Problems(s.Health), func(w health.Warning) bool {
		return w.Code == health.PeerKernelTableFull || w.Code == health.PeerDiskSlow
	})
}

// The status of a healthy cluster has a problem exactly if a check got no answer, and that problem is never an outage.
func TestProperty_StatusReportsEveryMissingAnswer(t *testing.T) {
	node, data := openLeader(t)
	property.Check(t, 300, func(rt *rapid.T) {
		plan := faultyapi.Plan(rt, slices.Sorted(maps.Keys(healthyLists))...)
		transport := &faultyapi.Transport{Plan: plan, Serve: serveLists(healthyLists)}
		var problems []health.Warning
		var took time.Duration
		synctest.Test(t, func(t *testing.T) {
			c, began := newCollector(node, data, transport), time.Now()
			c.Readiness.SetWaiting("")
			problems, took = clusterProblems(c.Status(t.Context())), time.Since(began)
		})
		if (len(problems) > 0) != transport.Failed() || took > statusTimeout {
			rt.Fatalf("got the problems %v after %v, want problems: %t", problems, took, transport.Failed())
		}
		for _, w := range problems {
			if w.Code != health.StatusIncomplete && w.Code != health.NodeListFailed || w.Severity == health.SeverityCritical {
				rt.Fatalf("got %v, but nothing has failed except requests", w)
			}
		}
	})
}

func TestStatus_AStartingPeerSaysOnlyThat(t *testing.T) {
	node, data := openLeader(t)
	failing := &faultyapi.Transport{Plan: map[string]faultyapi.Fault{"": faultyapi.Refused}}
	s := newCollector(node, data, failing).Status(t.Context())
	if s.Ready || !s.Starting || len(s.Health) != 1 || s.Health[0].Code != health.PeerStarting {
		t.Errorf("got %+v, want a starting peer with that one warning", s)
	}
}

func TestStatus_ReportsAFullPoolOnce(t *testing.T) {
	const capacity = `{"metadata": {"labels": {"tripod.dev/pool-problem": "default"}, "annotations": {"tripod.dev/pool-problem": "the disk is full"}},
		"nodeTopology": {"matchLabels": {"` + disks.TopologyKey + `": "n"}}}`
	lists := maps.Clone(healthyLists)
	lists["nodes"] = `{"apiVersion": "v1", "kind": "NodeList",
		"items": [{"metadata": {"name": "n"}, "status": {"conditions": [{"type": "Ready", "status": "True"}]}}]}`
	lists["csistoragecapacities"] = `{"apiVersion": "storage.k8s.io/v1", "kind": "CSIStorageCapacityList", "items": [` + capacity + `, ` + capacity + `]}`
	node, data := openLeader(t)
	c := newCollector(node, data, &faultyapi.Transport{Serve: serveLists(lists)})
	c.Readiness.SetWaiting("")
	got := clusterProblems(c.Status(t.Context()))
	if len(got) != 1 || got[0].Code != health.StoragePoolFailing || got[0].Host != "n" || got[0].Subject != "default" {
		t.Errorf("got %v, want one warning about the pool default on node n", got)
	}
}

func TestLoggedNames_ReadsTheLogOnce(t *testing.T) {
	node, _ := openLeader(t)
	var names loggedNames
	var reads atomic.Int32
	read := func(ctx context.Context) (*raftfsm.Offline, error) {
		reads.Add(1)
		return node.LocalState(ctx)
	}
	poll.Until(t, time.Minute, "the name is known", func() bool { return names.lookup(t.Context(), read, node.ID()) == "a" })
	if got := names.lookup(t.Context(), read, 7); got != "" || reads.Load() != 1 {
		t.Errorf("got the name %q for an unknown peer after %d reads, want none after one read", got, reads.Load())
	}
}
