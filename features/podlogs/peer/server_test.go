package peer

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	authorizationv1 "k8s.io/api/authorization/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/endpoints/request"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"

	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/features/podlogs"
	"github.com/tripod-cluster/tripod/features/podlogs/podlogsapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/store"
)

// mockHost is a Target that calls a handler. A nil one is unreachable.
type mockHost http.HandlerFunc

func (h mockHost) Send(_ hostapi.Spec, r *http.Request) (*http.Response, error) {
	if h == nil {
		return nil, fmt.Errorf("%w: dial 192.0.2.1", hostapi.ErrUnreachable)
	}
	recorder := httptest.NewRecorder()
	h(recorder, r)
	return recorder.Result(), nil
}

// newTestServer has the namespace shop, created at revision 2. The user member may read its logs, and guest those of web-1.
func newTestServer(t *testing.T, hosts map[string]mockHost, objects ...runtime.Object) *server {
	local := store.New(store.Options{})
	for _, name := range []string{"shop", "stale"} {
		local.Apply(&pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte("/registry/namespaces/" + name)}})
		objects = append(objects, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: name, UID: "ns1", ResourceVersion: "2", CreationTimestamp: metav1.Unix(1000, 0)}})
	}
	if got := local.Revision(); got != 3 {
		t.Fatalf("got revision %d, want 3", got)
	}
	client := fake.NewSimpleClientset(objects...)
	client.PrependReactor("create", "subjectaccessreviews", func(action clienttesting.Action) (bool, runtime.Object, error) {
		review := action.(clienttesting.CreateAction).GetObject().(*authorizationv1.SubjectAccessReview)
		right, who := review.Spec.ResourceAttributes, review.Spec.User
		review.Status.Allowed = right.Verb+" "+right.Resource+"/"+right.Subresource == "get pods/log" && (who == "member" || who == "guest" && right.Name == "web-1")
		return true, review, nil
	})
	var nodes []*corev1.Node
	for name := range hosts {
		nodes = append(nodes, &corev1.Node{
			ObjectMeta: metav1.ObjectMeta{Name: name},
			Status:     corev1.NodeStatus{Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}}},
		})
	}
	return newServer(func() (kubernetes.Interface, error) { return client, nil }, local,
		func() ([]*corev1.Node, bool) { return nodes, true }, func(h hostclient.Host) hostapi.Target { return hosts[h.Name] })
}

func answering(records ...*podlogsapi.Record) mockHost {
	return func(w http.ResponseWriter, r *http.Request) {
		if q, err := podlogs.NodeSearchRoute.Decode(r); err != nil || q.NamespaceUID != "ns1" {
			http.Error(w, "unexpected query", http.StatusBadRequest)
			return
		}
		_ = podlogsapi.WriteAnswer(w, records, podlogsapi.Summary{Containers: len(records)}) // A recorder cannot fail.
	}
}

func lineAt(second int64, pod, text string) *podlogsapi.Record {
	return &podlogsapi.Record{Time: time.Unix(second, 0), Node: "forged", Pod: pod, PodUID: "u", Container: "app", Stream: "stdout", Text: text}
}

func searchAs(t *testing.T, s *server, caller *user.DefaultInfo, q podlogsapi.Query) (lines []string, summary podlogsapi.Summary, err error) {
	summary, err = podlogsapi.Search(request.WithUser(t.Context(), caller), mockHost(s.serveSearch), q, func(r podlogsapi.Record) error {
		lines = append(lines, r.Node+":"+r.Text)
		return nil
	})
	return lines, summary, err
}

var member = &user.DefaultInfo{Name: "member"}

func TestSearch_MergesAnswersAndNamesMissingNodes(t *testing.T) {
	s := newTestServer(t, map[string]mockHost{
		"a": answering(lineAt(1, "web-1", "one"), lineAt(3, "web-1", "three")), "b": answering(lineAt(2, "web-1", "two")), "idle": answering(),
		"down": nil, "old": http.NotFound, "cut": func(http.ResponseWriter, *http.Request) {},
		"other-pod": answering(lineAt(1, "db-0", "secret")), "long": answering(lineAt(1, "web-1", strings.Repeat("x", 65<<10))),
		"loud": func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, "192.0.2.1", http.StatusInternalServerError)
		},
	})
	lines, summary, err := searchAs(t, s, member, podlogsapi.Query{Namespace: "shop", Kind: "pod", Name: "web-1"})
	if want := []string{"a:one", "b:two", "a:three"}; err != nil || !slices.Equal(lines, want) || !slices.Equal(summary.Nodes, []string{"a", "b"}) {
		t.Errorf("got %q from %q and the error %v, want %q", lines, summary.Nodes, err, want)
	}
	var missing []string
	for _, node := range summary.Missing {
		if missing = append(missing, node.Node); strings.Contains(node.Reason, "192.0.2.1") || (node.Node == "old") != strings.Contains(node.Reason, "earlier noded") {
			t.Errorf("%s: got the reason %q", node.Node, node.Reason)
		}
	}
	if want := []string{"cut", "down", "long", "loud", "old", "other-pod"}; !slices.Equal(missing, want) {
		t.Errorf("got the missing nodes %q, want %q", missing, want)
	}
}

func TestSearch_NamesANodeWithAnUnidentifiedPod(t *testing.T) {
	lacking := func(reason string) mockHost {
		return func(w http.ResponseWriter, r *http.Request) {
			if q, err := podlogs.NodeSearchRoute.Decode(r); err == nil && q.NamespaceCreated.Unix() == 1000 {
				_ = podlogsapi.WriteAnswer(w, nil, podlogsapi.Summary{Missing: []podlogsapi.MissingNode{{Reason: reason}}}) // A recorder cannot fail.
			}
		}
	}
	s := newTestServer(t, map[string]mockHost{"a": lacking(podlogs.ReasonUnidentified), "b": lacking("its own text")})
	_, summary, err := searchAs(t, s, member, podlogsapi.Query{Namespace: "shop"})
	want := []podlogsapi.MissingNode{{Node: "a", Reason: podlogs.ReasonUnidentified}, {Node: "b", Reason: errIncomplete.Error()}}
	if err != nil || !slices.Equal(summary.Missing, want) {
		t.Errorf("got %+v and the error %v, want %+v", summary.Missing, err, want)
	}
}

func TestSearch_AsksOnlyTheNamedNodes(t *testing.T) {
	s := newTestServer(t, map[string]mockHost{"a": answering(lineAt(1, "web-1", "one")), "down": nil})
	lines, summary, err := searchAs(t, s, member, podlogsapi.Query{Namespace: "shop", Nodes: []string{"a", "typo"}})
	if err != nil || len(lines) != 1 || len(summary.Missing) != 1 || summary.Missing[0].Node != "typo" {
		t.Errorf("got %q, %+v and the error %v, want one line and the unknown node", lines, summary, err)
	}
}

func TestSearch_ThousandNodesGiveOneBoundedPage(t *testing.T) {
	hosts := map[string]mockHost{}
	for i := range int64(1000) {
		record := lineAt(i+1, "web-1", "")
		hosts[fmt.Sprint("n", i)] = func(w http.ResponseWriter, r *http.Request) {
			var records []*podlogsapi.Record
			if q, err := podlogs.NodeSearchRoute.Decode(r); err == nil && q.Window.Has(record.Time.UnixNano()) {
				records = append(records, record)
			}
			_ = podlogsapi.WriteAnswer(w, records, podlogsapi.Summary{}) // A recorder cannot fail.
		}
	}
	lines, summary, err := searchAs(t, newTestServer(t, hosts), member, podlogsapi.Query{Namespace: "shop", LimitBytes: 600})
	if err != nil || !slices.Equal(lines, []string{"n0:", "n1:"}) || summary.Next != 3e9 || len(summary.Missing) > 0 {
		t.Errorf("got %q, %+v and the error %v, want the two oldest lines and a next page", lines, summary, err)
	}
}

func TestSearch_Refusals(t *testing.T) {
	s := newTestServer(t, map[string]mockHost{"a": answering()})
	guest, stranger := &user.DefaultInfo{Name: "guest"}, &user.DefaultInfo{Name: "stranger"}
	check := func(caller *user.DefaultInfo, q podlogsapi.Query, want int) {
		t.Helper()
		_, _, err := searchAs(t, s, caller, q)
		if status, ok := errors.AsType[*hostapi.StatusError](err); want == 200 && err != nil || want != 200 && (!ok || status.Code != want) {
			t.Errorf("%+v as %s: got %v, want status %d", q, caller.Name, err, want)
		}
	}
	check(guest, podlogsapi.Query{Namespace: "shop", Kind: "pod", Name: "web-1"}, 200)
	check(guest, podlogsapi.Query{Namespace: "shop", Kind: "pod", Name: "web-2"}, 403)
	check(guest, podlogsapi.Query{Namespace: "shop", Kind: "deployment", Name: "web-1"}, 403)
	check(guest, podlogsapi.Query{Namespace: "shop"}, 403)
	check(stranger, podlogsapi.Query{Namespace: "gone"}, 403)
	check(&user.DefaultInfo{Name: "member", Groups: []string{user.NodesGroup}}, podlogsapi.Query{Namespace: "shop"}, 403)
	check(member, podlogsapi.Query{Namespace: "gone"}, 404)
	check(member, podlogsapi.Query{Namespace: "stale"}, 404)
	check(member, podlogsapi.Query{}, 400)
	check(member, podlogsapi.Query{Namespace: "shop", Kind: "pod"}, 400)
	for s.slots.TryAcquire("shop") {
		t.Log("another search has started")
	}
	check(member, podlogsapi.Query{Namespace: "shop"}, 429)
}

func TestIdentify_ConfirmsOnlyTheNodesPodsOfTheCurrentNamespace(t *testing.T) {
	owner := func(kind, name string) []metav1.OwnerReference {
		return []metav1.OwnerReference{{Kind: kind, Name: name, Controller: new(true)}}
	}
	objects := []runtime.Object{&batchv1.Job{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "manual", OwnerReferences: owner("CronJob", "report")}}}
	var asked podlogs.IdentityRequest
	for name, edit := range map[string]func(*corev1.Pod){
		"web": func(p *corev1.Pod) {
			p.OwnerReferences, p.Labels = owner("ReplicaSet", "web-5d4"), map[string]string{"pod-template-hash": "5d4"}
		},
		"job":       func(p *corev1.Pod) { p.OwnerReferences = owner("Job", "manual") },
		"odd-owner": func(p *corev1.Pod) { p.OwnerReferences = owner("Job", "a/b") },
		"static": func(p *corev1.Pod) {
			p.UID, p.Annotations = "mirror", map[string]string{corev1.MirrorPodAnnotationKey: "static"}
		},
		"elsewhere":  func(p *corev1.Pod) { p.Spec.NodeName = "n2" },
		"replaced":   func(p *corev1.Pod) { p.UID = "successor" },
		"older":      func(p *corev1.Pod) { p.ResourceVersion = "1" },
		"deleted":    func(p *corev1.Pod) { p.Name = "another" },
		"stale-name": func(p *corev1.Pod) { p.Namespace = "stale" },
	} {
		pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: name, UID: types.UID(name), ResourceVersion: "9"}, Spec: corev1.PodSpec{NodeName: "n1"}}
		edit(pod)
		objects, asked.Pods = append(objects, pod), append(asked.Pods, pod.Namespace+"/"+name+"/"+name)
	}
	identities, err := newTestServer(t, nil, objects...).identify(hostapi.WithCallingNode(t.Context(), "n1"), asked)
	got := map[types.UID]string{}
	for uid, identity := range identities {
		got[uid] = fmt.Sprint(identity.NamespaceUID, identity.Workloads)
	}
	want := map[types.UID]string{"web": "ns1[replicaset/web-5d4 deployment/web]", "job": "ns1[job/manual cronjob/report]", "odd-owner": "ns1[]", "static": "ns1[]"}
	if err != nil || !maps.Equal(got, want) {
		t.Errorf("got %v and the error %v, want %v", got, err, want)
	}
}

func TestFollow_NeedsTheTicketOfASearch(t *testing.T) {
	s, q := newTestServer(t, map[string]mockHost{"a": answering()}), podlogsapi.Query{Namespace: "shop"}
	follow := func() (podlogsapi.Summary, error) {
		return podlogsapi.Follow(request.WithUser(t.Context(), member), mockHost(s.serveSearch), q, func(podlogsapi.Record) error { return nil })
	}
	_, err := follow()
	if status, ok := errors.AsType[*hostapi.StatusError](err); !ok || status.Code != http.StatusPreconditionRequired {
		t.Errorf("got %v without a ticket, want status 428", err)
	}
	_, searched, err := searchAs(t, s, member, q)
	if err != nil {
		t.Fatal(err)
	}
	q.Ticket = searched.Ticket
	if polled, err := follow(); err != nil || polled.Ticket != "" {
		t.Errorf("got %+v and the error %v, want an answer without a new ticket", polled, err)
	}
}
