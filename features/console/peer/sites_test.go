package peer

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/authorization/authorizer"
	"k8s.io/apiserver/pkg/endpoints/request"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/console/consoleapi"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/supportbundle"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/timeline"
	"github.com/tripod-cluster/tripod/features/diagnostics/redact"
	"github.com/tripod-cluster/tripod/features/disks/trashapi"
	"github.com/tripod-cluster/tripod/features/usage"
	"github.com/tripod-cluster/tripod/features/whatif/report"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

// failer is a *testing.T or a *rapid.T.
type failer interface {
	Helper()
	Fatal(...any)
}

func check(t failer, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// testSite provides all sources. The user "viewer" may see the site, and "ann" has the grants.
type testSite struct {
	mu sync.Mutex
	// quote is in every text that can quote another program.
	quote      string
	status     peer.Status
	nodes      []*corev1.Node
	namespaces []*corev1.Namespace
	pods       []*podtable.Row
	stored     map[string]*mvccpb.KeyValue
	revision   int64
	usage      usage.Snapshot
	backups    sitebackup.Status
	entries    []timeline.Entry
	// grants has "VERB NAMESPACE RESOURCE".
	grants     map[string]bool
	secrets    []string
	secretsErr error
	trashCalls atomic.Int64
}

func newSite(host, quote string) *testSite {
	node := &corev1.Node{Status: corev1.NodeStatus{Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}}}}
	node.Name, node.Labels = host, map[string]string{rackLabel: host + "-rack"}
	return &testSite{
		quote: quote, nodes: []*corev1.Node{node}, stored: map[string]*mvccpb.KeyValue{}, grants: map[string]bool{},
		status: peer.Status{Name: host, Leader: host, Ready: true, Peers: []peer.PeerStatus{{Name: host, Voter: true, Reachable: true, Leader: true}}},
		usage:  usage.Snapshot{Pools: []usage.Pool{{Node: host, Name: "default"}}},
	}
}

func (s *testSite) put(t failer, resource string, object metav1.Object) {
	encoded, err := json.Marshal(object)
	check(t, err)
	s.mu.Lock()
	defer s.mu.Unlock()
	key := "/registry/" + resource + "/" + object.GetNamespace() + "/" + object.GetName()
	s.revision++
	s.stored[key] = &mvccpb.KeyValue{Key: []byte(key), Value: encoded, ModRevision: s.revision}
}

func objectMeta(namespace, name string) metav1.ObjectMeta {
	return metav1.ObjectMeta{Namespace: namespace, Name: name, UID: types.UID(namespace + "/" + name)}
}

func (s *testSite) putDeployment(t failer, namespace, name string, ready int32) {
	s.put(t, "deployments", &appsv1.Deployment{
		TypeMeta: metav1.TypeMeta{APIVersion: "apps/v1", Kind: "Deployment"}, ObjectMeta: objectMeta(namespace, name),
		Spec: appsv1.DeploymentSpec{Selector: &metav1.LabelSelector{}}, Status: appsv1.DeploymentStatus{ReadyReplicas: ready},
	})
}

// addTeam adds a namespace with the Deployment web. Every other object has the text NAMESPACE-RESOURCE.
func (s *testSite) addTeam(t failer, namespace string, ready int32) {
	host := s.nodes[0].Name
	s.namespaces = append(s.namespaces, &corev1.Namespace{ObjectMeta: objectMeta("", namespace)})
	s.putDeployment(t, namespace, "web", 1)
	s.putDeployment(t, namespace, namespace+"-deployments", ready)
	pod := &corev1.Pod{ObjectMeta: objectMeta(namespace, namespace+"-pods"), Spec: corev1.PodSpec{NodeName: host}}
	pod.Labels = map[string]string{"pod-template-hash": "1"}
	pod.OwnerReferences = []metav1.OwnerReference{{APIVersion: "apps/v1", Kind: "ReplicaSet", Name: "web-1", Controller: new(true)}}
	s.pods = append(s.pods, podtable.FromPod(pod))
	s.put(t, "events", &corev1.Event{
		TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "Event"}, ObjectMeta: objectMeta(namespace, "e"),
		InvolvedObject: corev1.ObjectReference{Kind: "Deployment", Name: "web"}, Message: namespace + "-events",
	})
	pvc := &corev1.PersistentVolumeClaim{
		TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "PersistentVolumeClaim"}, ObjectMeta: objectMeta(namespace, namespace+"-persistentvolumeclaims"),
		Status: corev1.PersistentVolumeClaimStatus{Phase: corev1.ClaimBound},
	}
	s.put(t, "persistentvolumeclaims", pvc)
	s.usage.Volumes = append(s.usage.Volumes, usage.Volume{UID: pvc.UID, Node: host, Fill: usage.Fill{UsedBytes: 10, CapacityBytes: 100}})
	s.backups.Volumes = append(s.backups.Volumes, sitebackup.VolumeStatus{UID: string(pvc.UID), Outcome: sitebackup.Saved, Reason: s.quote})
	s.entries = append(s.entries,
		timeline.Entry{Kind: timeline.KindExit, Namespace: namespace, NamespaceUID: "/" + namespace, Object: namespace + "-pods", Message: namespace + "-events"},
		timeline.Entry{Kind: timeline.KindChange, Namespace: namespace, NamespaceUID: "/" + namespace, Object: "deployments " + namespace + "-deployments"},
		timeline.Entry{Kind: timeline.KindExit, Namespace: namespace, NamespaceUID: "an earlier one", Message: "It failed: " + s.quote})
}

func (s *testSite) Latest(context.Context) (usage.Snapshot, error) { return s.usage, nil }

func (s *testSite) NodeHistory(context.Context, string) ([]usage.Load, error) {
	return []usage.Load{{MilliCPU: 1}}, nil
}

func (s *testSite) read(_ context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	found := &pb.RangeResponse{}
	for _, key := range slices.Sorted(maps.Keys(s.stored)) {
		if key == string(r.Key) || key > string(r.Key) && key < string(r.RangeEnd) {
			found.Kvs = append(found.Kvs, s.stored[key])
		}
	}
	return found, nil
}

func (s *testSite) allows(_ context.Context, a authorizer.Attributes) (bool, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if a.GetUser().GetName() == "viewer" {
		return !a.IsResourceRequest(), nil
	}
	return s.grants[a.GetVerb()+" "+a.GetNamespace()+" "+strings.TrimSuffix(a.GetResource()+"/"+a.GetSubresource(), "/")], nil
}

func (s *testSite) sources() Sources {
	host := s.nodes[0].Name
	return Sources{
		Status:  func(context.Context) peer.Status { return s.status },
		Backups: func() *sitebackup.Status { return &s.backups },
		Usage:   s, Allows: s.allows,
		Trash: func(context.Context, trashapi.Query) (trashapi.Listing, error) {
			s.trashCalls.Add(1)
			return trashapi.Listing{Volumes: []trashapi.Volume{{Location: host, TrashedVolume: disks.TrashedVolume{Binding: disks.Binding{Claim: "red/" + host}}}}}, nil
		},
		Ceph: func(context.Context) (cephapi.Status, error) {
			return cephapi.Status{Connected: true, Warnings: []string{s.quote}, Disks: []cephapi.Disk{{Host: host}}}, nil
		},
		Whatif: func(context.Context, report.Query) (report.Report, error) {
			return report.Report{Hosts: []report.Host{{CephProblem: s.quote, Pods: []report.Pod{{Outcome: report.Stops, Message: s.quote}}}}}, nil
		},
		Risks: func(context.Context, hostapi.None) (report.Warnings, error) {
			return report.Warnings{Messages: []string{host}}, nil
		},
		Why: func(context.Context, peer.WhyQuery) (peer.Why, error) {
			return peer.Why{Waits: []peer.WhyWait{{For: s.quote}}, Explanation: []string{s.quote}}, nil
		},
		MemberWhy: func(_ context.Context, q peer.WhyQuery) (peer.Why, error) {
			return peer.Why{Waits: []peer.WhyWait{{For: q.Namespace + "-why"}}}, nil
		},
		operations: func(context.Context) ([]operation.Status, error) { return []operation.Status{{Progress: s.quote}}, nil },
		nodes:      func() ([]*corev1.Node, error) { return s.nodes, nil },
		namespaces: func() ([]*corev1.Namespace, error) { return s.namespaces, nil },
		pods: func(namespace string, _ labels.Selector) ([]*podtable.Row, error) {
			return slices.DeleteFunc(slices.Clone(s.pods), func(p *podtable.Row) bool { return namespace != "" && p.Namespace != namespace }), nil
		},
		podsOnNode: func(string) ([]*podtable.Row, error) { return slices.Clone(s.pods), nil },
		summarizePods: func(context.Context) (podSummary, error) {
			tracker := newPodTracker()
			for _, pod := range s.pods {
				tracker.replace(nil, pod)
			}
			return tracker.summary(), nil
		},
		roleBindings: func() (bindings []*rbacv1.RoleBinding, _ error) {
			for _, namespace := range s.namespaces { // A binding alone, to a role without rights, must show nothing.
				bindings = append(bindings, &rbacv1.RoleBinding{ObjectMeta: objectMeta(namespace.Name, "b"), Subjects: []rbacv1.Subject{{Kind: "User", Name: "ann"}}})
			}
			return bindings, nil
		},
		objects: func(context.Context) (*supportbundle.ObjectReader, error) {
			return &supportbundle.ObjectReader{Range: s.read}, nil
		},
		history: func(context.Context) (history, error) {
			return mergeHistories(map[string]timeline.History{host: {Entries: s.entries, Samples: []timeline.Sample{{Time: 1}}}}, nil), nil
		},
	}
}

func (s *testSite) serve() *server {
	console := newServer(s.sources())
	console.apiURLs = func() []string { return nil }
	console.redactor.addSecrets = func(_ context.Context, redactor *redact.Redactor, from int64) (int64, error) {
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, secret := range s.secrets[from:] {
			redactor.Add(secret)
		}
		return int64(len(s.secrets)), s.secretsErr
	}
	return console
}

func (s *testSite) warn(code health.Code, message string) {
	s.status.Health = append(s.status.Health, health.New(code, s.nodes[0].Name, message))
}

func ask(t failer, console *server, name string, q consoleapi.Query) consoleapi.Page {
	t.Helper()
	answer, err := console.answer(request.WithUser(context.Background(), &user.DefaultInfo{Name: name}), q)
	check(t, err)
	return answer.Page
}

func encode(t failer, page consoleapi.Page) string {
	encoded, err := json.Marshal(page)
	check(t, err)
	return string(encoded)
}

func allViews(host, namespace string) []consoleapi.Query {
	return []consoleapi.Query{
		{View: consoleapi.ViewOverview}, {View: consoleapi.ViewHosts}, {View: consoleapi.ViewHost, Name: host}, {View: consoleapi.ViewCeph},
		{View: consoleapi.ViewWorkloads}, {View: consoleapi.ViewVolumes}, {View: consoleapi.ViewTimeline},
		{View: consoleapi.ViewWorkloads, Namespace: namespace}, {View: consoleapi.ViewVolumes, Namespace: namespace},
		{View: consoleapi.ViewTimeline, Namespace: namespace}, {View: consoleapi.ViewWorkload, Namespace: namespace, Kind: "Deployment", Name: "web"},
	}
}

// nextPoll advances the fake clock of testing/synctest by the time between two requests of the page.
func nextPoll() { time.Sleep(time.Second) }

func wantContains(t *testing.T, text string, want map[string]bool) {
	t.Helper()
	for part, wanted := range want {
		if got := strings.Contains(text, part); got != wanted {
			t.Errorf("contains %q: got %t, want %t, in %.3000s", part, got, wanted, text)
		}
	}
}
