package minorupgrade

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	corev1 "k8s.io/api/core/v1"
	migrationv1 "k8s.io/api/storagemigration/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/clusterversion"
	"github.com/tripod-cluster/tripod/controlplane/operations"
	"github.com/tripod-cluster/tripod/features/applications"
	"github.com/tripod-cluster/tripod/features/upgrade"
	"github.com/tripod-cluster/tripod/internal/kube/apisupport"
	"github.com/tripod-cluster/tripod/internal/kube/kubeversion"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/raftfsm"
	"github.com/tripod-cluster/tripod/store"
)

const previous = kubeversion.Built - 1

var (
	removedResource = schema.GroupVersionResource{Group: "g", Version: "v1beta1", Resource: "widgets"}
	addedResource   = schema.GroupVersionResource{Group: "g", Version: "v1", Resource: "gadgets"}
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err error, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if !strings.Contains(fmt.Sprint(err), text) {
			t.Errorf("got %v, want an error with %q", err, text)
		}
	}
}

func support(minor kubeversion.Minor) apisupport.Support {
	if minor < kubeversion.Built {
		return apisupport.Support{Version: minor, Served: apisupport.Kinds{"g/v1beta1": {"Widget"}, "g/v1": {"Widget"}}}
	}
	return apisupport.Support{Version: minor, Served: apisupport.Kinds{"g/v1": {"Widget", "Gadget"}}, FeatureGates: sets.New("Kept", "Locked=true")}
}

// cluster has three peers that emulate the previous version on one store. The first one leads.
type cluster struct {
	records records.Store
	client  *fake.Clientset
	raft    raftfsm.Status
	peers   [3]*Manager
}

func (c *cluster) ClusterID() uint64                     { return 1 }
func (c *cluster) Status(context.Context) raftfsm.Status { return c.raft }

func (c *cluster) Members() (members []raftfsm.Member) {
	for _, p := range c.raft.Peers {
		members = append(members, p.Member)
	}
	return members
}

func newCluster(t *testing.T) *cluster {
	s := store.New(store.Options{})
	c := &cluster{records: records.Store{Local: s, Proposer: store.NewLocal(s)}, client: fake.NewSimpleClientset(), raft: raftfsm.Status{Leader: 1}}
	c.client.Resources = []*metav1.APIResourceList{{GroupVersion: "g/v1", APIResources: []metav1.APIResource{
		{Name: "widgets", StorageVersionHash: "old"}, {Name: "others", StorageVersionHash: "unchanged"},
	}}}
	for i, name := range []string{"a", "b", "c"} {
		member := raftfsm.Member{ID: raftfsm.PeerID(i + 1), Name: name, Voter: true}
		c.raft.Peers = append(c.raft.Peers, raftfsm.PeerStatus{Member: member, Reachable: true, Version: kubeversion.Built.String()})
		c.start(t, i, peer.Config{})
	}
	return c
}

func (c *cluster) start(t *testing.T, i int, settings peer.Config) {
	member := c.raft.Peers[i].Member
	settings.StateDir = t.TempDir()
	m := New(Config{
		Identity: peer.Identity{ID: member.ID.String(), Name: member.Name, Phase: peer.PhaseInit, InitialKubernetesMinor: int(previous)},
		Settings: settings, Records: c.records, Raft: c, Support: support,
		Operations:     &operations.Registry{Self: member.Name, Records: c.records, Raft: c},
		Ready:          func() bool { return true },
		Client:         func() (kubernetes.Interface, error) { return c.client, nil },
		Applications:   func(context.Context) (map[string]*applications.Record, error) { return nil, nil },
		UpgradePlan:    func() (records.Version, error) { return c.records.Get("plan", nil) },
		Snapshot:       func(context.Context) (string, error) { return "snapshot", nil },
		CheckNextStart: func() error { return nil },
	})
	m.Operations.Sources, c.peers[i] = m.Feature().Operations, m
	_, err := m.Settle(t.Context())
	must(t, err)
	_, err = m.rollout().Reconcile(t.Context())
	must(t, err)
}

func TestFinish_RestartsOnePeerAtATimeAndThenMigrates(t *testing.T) {
	c, ctx := newCluster(t), t.Context()
	_, err := c.peers[1].finish(ctx)
	must(t, err)
	c.client.Resources[0].APIResources[0].StorageVersionHash = "new"
	api := c.client.StoragemigrationV1().StorageVersionMigrations()
	var migrations *migrationv1.StorageVersionMigrationList
	for _, next := range []int{1, 2, 0} {
		for i, m := range c.peers {
			if got, err := m.rollout().Reconcile(ctx); (got == operations.RestartNow) != (i == next) {
				t.Fatalf("peer %d: got the outcome %d and %v, want only peer %d to restart", i, got, err, next)
			}
		}
		c.start(t, next, peer.Config{})
		done, err := c.peers[next].migrate(ctx)
		must(t, err)
		migrations, err = api.List(ctx, metav1.ListOptions{})
		must(t, err)
		if last, defers := next == 0, c.peers[next].DefersWrite(addedResource); done || defers == last || (len(migrations.Items) == 1) != last {
			t.Fatalf("after peer %d: got done=%t, deferred writes=%t and %v, want writes and one migration only after the last peer", next, done, defers, migrations.Items)
		}
	}
	migrations.Items[0].Status.Conditions = []metav1.Condition{{Type: string(migrationv1.MigrationSucceeded), Status: metav1.ConditionTrue}}
	_, err = api.UpdateStatus(ctx, &migrations.Items[0], metav1.UpdateOptions{})
	must(t, err)
	_, err = c.peers[0].migrate(ctx)
	must(t, err)
	if got, err := c.peers[0].finish(ctx); err != nil || got != (upgrade.KubernetesStatus{Version: kubeversion.Built.String()}) {
		t.Errorf("got %+v, %v, want a finished upgrade", got, err)
	}
}

func TestFinish_UpdatesTheCopyBeforeTheRestart(t *testing.T) {
	leader := newCluster(t).peers[0]
	before := clusterversion.LoadCopy(leader.Settings.StateDir)
	_, err := leader.finish(t.Context())
	must(t, err)
	_, err = leader.rollout().Reconcile(t.Context())
	must(t, err)
	if after := clusterversion.LoadCopy(leader.Settings.StateDir); before != previous || after != kubeversion.Built {
		t.Errorf("got %s and then %s, want %s and then %s", before, after, previous, kubeversion.Built)
	}
}

func TestFinish_RefusalChangesNothing(t *testing.T) {
	for want, prepare := range map[string]func(*cluster){
		"peer c is unreachable": func(c *cluster) { c.raft.Peers[2].Reachable = false },
		"peer c runs":           func(c *cluster) { c.raft.Peers[2].Version = previous.String() },
		"changed concurrently": func(c *cluster) { // A rollback begins.
			c.peers[0].Snapshot = func(ctx context.Context) (string, error) { return "", c.records.Write(ctx, map[string]any{"plan": 1}) }
		},
	} {
		c := newCluster(t)
		prepare(c)
		_, err := c.peers[0].finish(t.Context())
		wantError(t, err, want)
		if got, _, _ := clusterversion.Read(c.records); got.Minor != previous {
			t.Errorf("%s: got version %s, want %s", want, got.Minor, previous)
		}
	}
}

const manifest = "---\n# empty\n---\napiVersion: g/v1beta1\nkind: Widget\nmetadata: {name: w}\n"

func TestFinish_NamesEveryUseOfARemovedAPI(t *testing.T) {
	c := newCluster(t)
	c.start(t, 1, peer.Config{
		FeatureGates: map[string]bool{"Gone": true, "Locked": false, "Kept": true}, RuntimeConfig: map[string]bool{"g/v1beta1": true, "api/beta": true},
		DisableAdmissionPlugins: []string{"OldPlugin"},
	})
	var release bytes.Buffer
	compressor := gzip.NewWriter(&release)
	must(t, errors.Join(json.NewEncoder(compressor).Encode(map[string]string{"manifest": manifest}), compressor.Close()))
	for _, status := range []string{"deployed", "superseded"} {
		must(t, c.client.Tracker().Add(&corev1.Secret{
			ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: status, Labels: map[string]string{"owner": "helm", "status": status}},
			Data:       map[string][]byte{"release": base64.StdEncoding.AppendEncode(nil, release.Bytes())},
		}))
	}
	envelope, err := (&runtime.Unknown{TypeMeta: runtime.TypeMeta{APIVersion: "g/v1beta1", Kind: "Widget"}}).Marshal()
	must(t, err)
	_, err = c.records.Propose(t.Context(), &pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte("/registry/widgets/w"), Value: append([]byte("k8s\x00"), envelope...)}})
	must(t, err)

	want := []string{"peer b has Gone=true", "Locked=false", "g/v1beta1 in runtimeConfig", "OldPlugin", "shop/deployed contains Widget", "/registry/widgets/w"}
	got, err := c.peers[0].CheckRemovals(t.Context(), apisupport.Support{Version: kubeversion.Built})
	if err != nil || !slices.EqualFunc(got.Strings(), want, strings.Contains) {
		t.Errorf("got %q, %v, want %q", got.Strings(), err, want)
	}
	_, err = c.peers[0].finish(t.Context())
	wantError(t, err, want...)
}

func TestCheckManifests_FindsARemovedAPI(t *testing.T) {
	c := removalCheck{from: support(previous), to: support(kubeversion.Built)}
	c.checkManifests("application shop", []byte(manifest), nil)
	wantError(t, c.problems.Err(), "application shop contains Widget of g/v1beta1")
}

func TestRequests_SurviveARestartUntilForgotten(t *testing.T) {
	c := newCluster(t)
	m := c.peers[0]
	go func() { _ = m.storeRequests(t.Context()) }()
	m.ObserveRequest(removedResource, "deployer")
	poll.Until(t, time.Minute, "the request is stored", func() bool { return m.isRecorded(apiRequest{APIVersion: "g/v1beta1", Kind: "Widget"}) })
	c.start(t, 0, peer.Config{})
	_, err := c.peers[0].finish(t.Context())
	wantError(t, err, `"deployer" requested Widget`)
	_, err = c.peers[1].forgetRequests(t.Context())
	must(t, err)
	_, err = c.peers[0].finish(t.Context())
	must(t, err)
}

func TestCheckRemovals_FindsEncryptedObjectsAndGateDependencies(t *testing.T) {
	c := newCluster(t)
	c.start(t, 1, peer.Config{FeatureGates: map[string]bool{"Kept": false}})
	envelope, err := (&runtime.Unknown{TypeMeta: runtime.TypeMeta{APIVersion: "g/v1beta1", Kind: "Widget"}}).Marshal()
	must(t, err)
	put := &pb.PutRequest{Key: []byte("/registry/widgets/w"), Value: []byte("k8s:enc:aesgcm:v1:key:data")}
	_, err = c.records.Propose(t.Context(), &pb.InternalRaftRequest{Put: put})
	must(t, err)
	var decryptErr error
	c.peers[0].Decrypter = func(context.Context) DecryptFunc {
		return func(string, []byte) ([]byte, error) { return append([]byte("k8s\x00"), envelope...), decryptErr }
	}
	target := support(kubeversion.Built)
	target.DefaultGates, target.GateDependencies = sets.New("New", "Kept"), map[string][]string{"New": {"Kept"}}

	want := []string{"peer b would have the feature gate New without Kept", "/registry/widgets/w"}
	got, err := c.peers[0].CheckRemovals(t.Context(), target)
	if err != nil || !slices.EqualFunc(got.Strings(), want, strings.Contains) {
		t.Errorf("got %q, %v, want %q", got.Strings(), err, want)
	}
	decryptErr = errors.New("the KMS plugin is down")
	_, err = c.peers[0].CheckRemovals(t.Context(), target)
	wantError(t, err, "/registry/widgets/w", "the KMS plugin is down")
}
