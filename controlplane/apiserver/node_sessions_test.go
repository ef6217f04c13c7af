package apiserver_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	admissionv1 "k8s.io/api/admission/v1"
	registrationv1 "k8s.io/api/admissionregistration/v1"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apiserver/pkg/apis/audit"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/endpoints/request"
	coordinationapply "k8s.io/client-go/applyconfigurations/coordination/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/transport"

	"github.com/tripod-cluster/tripod/api/nodefeed"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/internal/testsupport/testpods"
	"github.com/tripod-cluster/tripod/store"
)

// sessionPeer serves a node feed without Nodes.
type sessionPeer struct {
	*store.Store
	feed  *nodefeed.Server
	heard sync.Map // the names of the nodes whose heartbeats were observed
}

func newSessionPeer(s *store.Store) *sessionPeer {
	p := &sessionPeer{Store: s}
	p.feed = nodefeed.NewServer(p, func(r *http.Request) (string, error) {
		u, _ := request.UserFrom(r.Context())
		return strings.TrimPrefix(u.GetName(), "system:node:"), nil
	})
	p.feed.CarryWatches()
	p.feed.SetReady(true)
	return p
}

func (*sessionPeer) ReadIndex(context.Context) error { return nil }

func (p *sessionPeer) NodeRevisions() (map[string]int64, int64, error) { return nil, p.Revision(), nil }

// sessionNode is a node with an open session and a Lease without managed fields.
type sessionNode struct {
	session, ordinary *kubernetes.Clientset
	fallbacks         atomic.Int64 // the writes of session that became ordinary requests
	lease             *coordinationv1.Lease
}

func countWrites(count *atomic.Int64) transport.WrapperFunc {
	return func(next http.RoundTripper) http.RoundTripper {
		return nodefeed.WriteTransport{Next: next, Send: func(*http.Request, nodefeed.Write) (nodefeed.WriteResult, error) {
			count.Add(1)
			return nodefeed.WriteResult{}, nil
		}}
	}
}

func newSessionNode(t testing.TB) *sessionNode {
	t.Helper()
	name := fmt.Sprintf("session-%x", rand.Uint64())
	cfg := start(t).as(t, "system:node:"+name, user.NodesGroup)
	cfg.ContentType, cfg.UserAgent = runtime.ContentTypeProtobuf, "noded/test"
	n, feed := &sessionNode{ordinary: client(t, cfg)}, nodefeed.NewReceiver(slog.Default())
	cfg.Wrap(countWrites(&n.fallbacks))
	cfg.Wrap(nodefeed.NewWriteClient(feed).Wrap)
	n.session = client(t, cfg)
	go func() { _ = feed.Follow(t.Context(), n.session.CoreV1().RESTClient(), &nodefeed.Position{}, nil) }() // It ends with the test.
	poll.Until(t, within, "the session is open", func() bool { return feed.PeerReadyWithin(0) })
	n.lease = &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: coordinationv1.LeaseSpec{HolderIdentity: &name}}
	n.wantWrite(t, "create the Lease", n.renew(t, n.session), "", 1)
	n.lease.ManagedFields = []metav1.ManagedFieldsEntry{{}}
	n.wantWrite(t, "clear the managed fields", n.renew(t, n.session), "", 1)
	return n
}

func (n *sessionNode) renew(t testing.TB, api *kubernetes.Clientset) error {
	n.lease.Spec.RenewTime = new(metav1.NowMicro())
	got, err := api.CoordinationV1().Leases(corev1.NamespaceNodeLease).Update(t.Context(), n.lease, metav1.UpdateOptions{})
	if err == nil {
		n.lease = got
	}
	return err
}

// wantWrite checks the reason of an error, which is empty for a success, and the fallbacks since the last check.
func (n *sessionNode) wantWrite(t testing.TB, what string, err error, reason metav1.StatusReason, fallbacks int64) {
	t.Helper()
	if got := n.fallbacks.Swap(0); (err == nil) != (reason == "") || apierrors.ReasonForError(err) != reason || got != fallbacks {
		t.Fatalf("%s: got %v and %d ordinary requests, want the reason %q and %d", what, err, got, reason, fallbacks)
	}
}

func podEvent(namespace string) *corev1.Event {
	now := metav1.Now()
	return &corev1.Event{ObjectMeta: metav1.ObjectMeta{Namespace: namespace},
		InvolvedObject: corev1.ObjectReference{Kind: "Pod", Namespace: namespace, Name: "web"}, Source: corev1.EventSource{Component: "kubelet", Host: "a"},
		Reason: "Started", Message: "started", Type: corev1.EventTypeNormal, Count: 1, FirstTimestamp: now, LastTimestamp: now,
		ReportingController: "kubelet", ReportingInstance: "a"}
}

func createEvent(t testing.TB, api *kubernetes.Clientset, e *corev1.Event) (*corev1.Event, error) {
	e.Name = fmt.Sprintf("web.%x", rand.Uint64())
	return api.CoreV1().Events("").CreateWithEventNamespaceWithContext(t.Context(), e)
}

func TestSession_RenewsOnlyTheNodesOwnLease(t *testing.T) {
	c, n, other := start(t), newSessionNode(t), newSessionNode(t)
	leases, outdated := c.admin(t).CoordinationV1().Leases(corev1.NamespaceNodeLease), n.lease.DeepCopy()
	n.wantWrite(t, "renew", n.renew(t, n.session), "", 0)
	stored, err := leases.Get(t.Context(), n.lease.Name, metav1.GetOptions{})
	if err != nil || stored.String() != n.lease.String() || !outdated.Spec.RenewTime.Before(stored.Spec.RenewTime) {
		t.Fatalf("got %v, %v, want the renewed Lease %v", stored, err, n.lease)
	}
	n.wantWrite(t, "renew another node's Lease", other.renew(t, n.session), metav1.StatusReasonForbidden, 1)
	n.lease.Spec.LeaseDurationSeconds = new(int32(-1))
	n.wantWrite(t, "set an invalid duration", n.renew(t, n.session), metav1.StatusReasonInvalid, 0)

	c.sessions.heard.Clear()
	n.lease = outdated
	n.wantWrite(t, "renew an outdated version", n.renew(t, n.session), metav1.StatusReasonConflict, 0)
	if _, ok := c.sessions.heard.Load(n.lease.Name); !ok {
		t.Error("a failed renewal was not observed as a heartbeat")
	}

	label := coordinationapply.Lease(stored.Name, stored.Namespace).WithLabels(map[string]string{"rack": "1"})
	if n.lease, err = leases.Apply(t.Context(), label, metav1.ApplyOptions{FieldManager: "operator"}); err != nil {
		t.Fatal(err)
	}
	n.lease.ManagedFields = nil
	n.wantWrite(t, "renew after server-side apply", n.renew(t, n.session), "", 1)
}

func TestSession_EventsEqualThoseOfOrdinaryRequests(t *testing.T) {
	c, n, random := start(t), newSessionNode(t), rand.New(rand.NewPCG(1, 2))
	stored := func(api *kubernetes.Clientset, e *corev1.Event, fallbacks int64) string {
		got, err := createEvent(t, api, e)
		n.wantWrite(t, "create an Event", err, "", fallbacks)
		found, err := c.store.Range(&pb.RangeRequest{Key: []byte("/registry/events/default/" + e.Name)})
		if err != nil || len(found.Kvs) != 1 || found.Kvs[0].Lease == 0 || got.UID == "" || got.CreationTimestamp.IsZero() {
			t.Fatalf("got %v, %v, want a stored Event with a TTL, a UID and a creation time", found, err)
		}
		got.Name, got.UID, got.ResourceVersion, got.CreationTimestamp, got.ManagedFields[0].Time = "", "", "", metav1.Time{}, nil
		return got.String()
	}
	for i := range 40 {
		e, fallbacks := podEvent("default"), int64(0)
		for _, field := range []*string{&e.Reason, &e.Message, &e.Type, &e.Source.Component, &e.Source.Host, &e.ReportingController, &e.ReportingInstance} {
			if random.IntN(3) == 0 {
				*field = ""
			}
		}
		switch i % 10 {
		case 0:
			e.Annotations, fallbacks = map[string]string{"a": "b"}, 1
		case 1:
			e.Action, fallbacks = "Start", 1
		case 2:
			e.Count, e.FirstTimestamp = 0, metav1.Time{}
		case 3:
			e.InvolvedObject, e.LastTimestamp = corev1.ObjectReference{}, metav1.Time{}
		}
		if got, want := stored(n.session, e, fallbacks), stored(n.ordinary, e, 0); got != want {
			t.Fatalf("got  %s\nwant %s", got, want)
		}
	}
}

func TestSession_EventsAreEncrypted(t *testing.T) {
	c, n, e := start(t), newSessionNode(t), podEvent("default")
	_, err := createEvent(t, n.session, e)
	n.wantWrite(t, "create an Event", err, "", 0)
	if got := string(c.stored(t, "/registry/events/default/"+e.Name)); !strings.HasPrefix(got, "k8s:enc:aesgcm:v1:key0:") || strings.Contains(got, e.Message) {
		t.Errorf("got %.60q in the store, want ciphertext", got)
	}
	if got, err := c.admin(t).CoreV1().Events("default").Get(t.Context(), e.Name, metav1.GetOptions{}); err != nil || got.Message != e.Message {
		t.Errorf("got %v, %v, want the message %q", got, err, e.Message)
	}
}

func TestSession_FullStoreRefusesWrites(t *testing.T) {
	c, n := start(t), newSessionNode(t)
	setAlarm := func(action pb.AlarmRequest_AlarmAction) {
		result, err := c.proposer.Propose(t.Context(), &pb.InternalRaftRequest{Alarm: &pb.AlarmRequest{Action: action, MemberID: 1, Alarm: pb.AlarmType_NOSPACE}})
		if err != nil || result.Err != nil {
			t.Fatalf("%s the alarm: %v, %v", action, err, result.Err)
		}
	}
	write := func(api *kubernetes.Clientset) []error {
		_, err := createEvent(t, api, podEvent("default"))
		return []error{err, n.renew(t, api)}
	}
	setAlarm(pb.AlarmRequest_ACTIVATE)
	got, want := write(n.session), write(n.ordinary)
	setAlarm(pb.AlarmRequest_DEACTIVATE)
	if got[0] == nil || got[1] == nil || fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("got %v, want the errors of ordinary requests, %v", got, want)
	}
	n.wantWrite(t, "renew after the alarm", n.renew(t, n.session), "", 0)
}

func TestSession_EventsAreValidatedAndAdmitted(t *testing.T) {
	admin, n := start(t).admin(t), newSessionNode(t)
	_, err := createEvent(t, n.session, podEvent("missing"))
	n.wantWrite(t, "use a missing namespace", err, metav1.StatusReasonNotFound, 0)
	invalid := podEvent("default")
	invalid.InvolvedObject.Namespace = "other"
	_, err = createEvent(t, n.session, invalid)
	n.wantWrite(t, "refer to another namespace", err, metav1.StatusReasonInvalid, 0)

	namespace := n.lease.Name
	room(t, admin, namespace, nil)
	hook := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var review admissionv1.AdmissionReview
		if json.NewDecoder(r.Body).Decode(&review) == nil {
			review.Response = &admissionv1.AdmissionResponse{UID: review.Request.UID, Allowed: true, PatchType: new(admissionv1.PatchTypeJSONPatch),
				Patch: fmt.Appendf(nil, `[{"op":"add","path":"/note","value":%q}]`, review.Request.UserInfo.Username)}
			_ = json.NewEncoder(w).Encode(review)
		}
	}))
	defer hook.Close()
	webhook := parsed[registrationv1.MutatingWebhookConfiguration](t, `{metadata: {name: `+namespace+`}, webhooks: [{name: events.example.com,
  sideEffects: None, admissionReviewVersions: [v1], namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: `+namespace+`}},
  rules: [{operations: [CREATE], apiGroups: [events.k8s.io], apiVersions: [v1], resources: [events]}]}]}`)
	webhook.Webhooks[0].ClientConfig = registrationv1.WebhookClientConfig{URL: &hook.URL, CABundle: certificateOf(hook)}
	webhooks := admin.AdmissionregistrationV1().MutatingWebhookConfigurations()
	_, err = webhooks.Create(t.Context(), webhook, metav1.CreateOptions{})
	n.wantWrite(t, "create the webhook", err, "", 0)
	poll.UntilNoError(t, within, "a webhook for the equivalent resource changes the Event", func() error {
		if got, err := createEvent(t, n.session, podEvent(namespace)); err != nil || got.Message != "system:node:"+n.lease.Name {
			return fmt.Errorf("got %q, %v, want the node's user name", got.Message, err)
		}
		return nil
	})
	n.wantWrite(t, "delete the webhook", webhooks.Delete(t.Context(), namespace, metav1.DeleteOptions{}), "", 0)
}

func TestSession_RenewalsPassAdmissionPolicies(t *testing.T) {
	api, n := start(t).admin(t).AdmissionregistrationV1(), newSessionNode(t)
	name := n.lease.Name
	_, err := api.ValidatingAdmissionPolicies().Create(t.Context(), parsed[registrationv1.ValidatingAdmissionPolicy](t, `{metadata: {name: `+name+`}, spec: {
  matchConstraints: {resourceRules: [{operations: [UPDATE], apiGroups: [coordination.k8s.io], apiVersions: [v1], resources: [leases], resourceNames: [`+name+`]}]},
  validations: [{expression: "object.spec == oldObject.spec", reason: Forbidden}]}}`), metav1.CreateOptions{})
	n.wantWrite(t, "create the policy", err, "", 0)
	_, err = api.ValidatingAdmissionPolicyBindings().Create(t.Context(), parsed[registrationv1.ValidatingAdmissionPolicyBinding](t,
		`{metadata: {name: `+name+`}, spec: {policyName: `+name+`, validationActions: [Deny]}}`), metav1.CreateOptions{})
	n.wantWrite(t, "create the binding", err, "", 0)
	poll.Until(t, within, "the policy denies a renewal", func() bool { return apierrors.IsForbidden(n.renew(t, n.session)) })
	n.wantWrite(t, "delete the binding", api.ValidatingAdmissionPolicyBindings().Delete(t.Context(), name, metav1.DeleteOptions{}), "", 0)
}

func TestNodeSessions_NeedATrustedCertificateAndTheRole(t *testing.T) {
	c := start(t)
	foreign := &cluster{dir: pki.Dir(t.TempDir())}
	if bundle, err := pki.NewBundle(time.Now()); err != nil || bundle.Write(foreign.dir) != nil {
		t.Fatal("cannot create a second CA:", err)
	}
	const node = "system:node:checked"
	for name, cfg := range map[string]*rest.Config{
		"valid": c.as(t, node, user.NodesGroup), "no role": c.as(t, node),
		"other user": c.as(t, "admin", user.SystemPrivilegedGroup), "untrusted CA": foreign.as(t, node, user.NodesGroup),
	} {
		pair, err := tls.X509KeyPair(cfg.CertData, cfg.KeyData)
		if err != nil {
			t.Fatal(err)
		}
		r := httptest.NewRequestWithContext(request.WithUser(t.Context(), &user.DefaultInfo{Name: node}), http.MethodGet, nodefeed.Path, nil)
		r.TLS = &tls.ConnectionState{PeerCertificates: []*x509.Certificate{pair.Leaf}}
		r.Header.Set("User-Agent", "noded")
		event := podEvent("default")
		event.Name = fmt.Sprintf("checked.%x", rand.Uint64())
		api, write := c.server.NodeSessions(), nodefeed.Write{Kind: nodefeed.CreateEvent, Namespace: "default", Body: testpods.EncodeAs("v1", event)}
		if allowed, result := api.Allows(r), api.Write(t.Context(), r, write, func() {}); allowed != (name == "valid") || result.Declined() == allowed {
			t.Errorf("%s: got allowed %t and status %d, want only the valid session to be allowed and to write", name, allowed, result.Status)
		}
	}
}

func TestDirectWrite_DeclinesAuditedAndMalformedWrites(t *testing.T) {
	writer, err := start(t).server.DirectWriterWithAuditRule(audit.PolicyRule{Level: audit.LevelMetadata, Namespaces: []string{"kube-system"}})
	if err != nil {
		t.Fatal(err)
	}
	event := func(namespace string) []byte {
		e := podEvent(namespace)
		e.Name = fmt.Sprintf("direct.%x", rand.Uint64())
		return testpods.EncodeAs("v1", e)
	}
	node := &user.DefaultInfo{Name: "system:node:a", Groups: []string{user.NodesGroup}}
	for name, write := range map[string]nodefeed.Write{
		"valid":           {Kind: nodefeed.CreateEvent, Namespace: "default", Body: event("default")},
		"audited":         {Kind: nodefeed.CreateEvent, Namespace: "kube-system", Body: event("kube-system")},
		"other namespace": {Kind: nodefeed.CreateEvent, Namespace: "default", Body: event("kube-system")},
		"no namespace":    {Kind: nodefeed.CreateEvent, Body: event("default")},
		"other kind":      {Kind: nodefeed.UpdateLease, Namespace: "default", Body: event("default")},
		"truncated":       {Kind: nodefeed.CreateEvent, Namespace: "default", Body: event("default")[:40]},
	} {
		if got := writer.Write(t.Context(), node, "noded", write); got.Declined() == (name == "valid") {
			t.Errorf("%s: got status %d, want all but the valid write to be declined", name, got.Status)
		}
	}
}

func TestLoopback_CreatesUsualEventsDirectly(t *testing.T) {
	var n sessionNode
	for _, cfg := range []*rest.Config{start(t).server.LoopbackConfig(), start(t).server.LoopbackConfigAs("scheduler")} {
		cfg.WrapTransport = transport.Wrappers(countWrites(&n.fallbacks), cfg.WrapTransport)
		api, e := client(t, cfg), podEvent("default")
		_, err := createEvent(t, api, e)
		n.wantWrite(t, "create a usual Event", err, "", 0)
		e.Action = "Bind"
		_, err = createEvent(t, api, e)
		n.wantWrite(t, "create an unusual Event", err, "", 1)
	}
}

// BenchmarkNodeWrite includes the client, and excludes Raft.
func BenchmarkNodeWrite(b *testing.B) {
	n := newSessionNode(b)
	for name, api := range map[string]*kubernetes.Clientset{"session": n.session, "request": n.ordinary} {
		b.Run("Lease/"+name, func(b *testing.B) {
			for b.Loop() {
				n.wantWrite(b, "renew", n.renew(b, api), "", 0)
			}
		})
		b.Run("Event/"+name, func(b *testing.B) {
			for b.Loop() {
				_, err := createEvent(b, api, podEvent("default"))
				n.wantWrite(b, "create an Event", err, "", 0)
			}
		})
	}
}
