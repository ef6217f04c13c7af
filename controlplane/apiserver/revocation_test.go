package apiserver_test

import (
	"crypto/rand"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"time"

	authorizationv1 "k8s.io/api/authorization/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/api/auth/admincredential"
	"github.com/tripod-cluster/tripod/api/auth/credentials"
	"github.com/tripod-cluster/tripod/api/nodefeed"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

// mayUseNodeAPI sends the review with which a node authorizes a client.
func (c *cluster) mayUseNodeAPI(t *testing.T, user string, groups ...string) bool {
	t.Helper()
	review, err := c.admin(t).AuthorizationV1().SubjectAccessReviews().Create(testContext(t), &authorizationv1.SubjectAccessReview{
		Spec: authorizationv1.SubjectAccessReviewSpec{User: user, Groups: groups,
			ResourceAttributes: &authorizationv1.ResourceAttributes{Verb: "create", Resource: "nodes", Subresource: "proxy", Name: "n1"}},
	}, metav1.CreateOptions{})
	requireNoError(t, err)
	return review.Status.Allowed
}

func TestAdminRevocation_EndsRequestsWatchesAndNodeAccess(t *testing.T) {
	c, ctx := startWithHardenedRoles(t), testContext(t)
	kv := records.Store{Local: c.store, Proposer: c.proposer}
	var old admincredential.Series
	_, err := kv.Get(admincredential.Key, &old)
	requireNoError(t, err)
	oldAdmin := c.as(t, "admin", old.Groups()...)
	namespaces := client(t, oldAdmin).CoreV1().Namespaces()
	poll.UntilNoError(t, within, "the admin has access", func() error {
		_, err := namespaces.List(ctx, metav1.ListOptions{})
		return err
	})
	watch, err := namespaces.Watch(ctx, metav1.ListOptions{})
	requireNoError(t, err)
	defer watch.Stop()

	next := admincredential.Series{ID: rand.Text()}
	requireNoError(t, kv.Write(ctx, map[string]any{admincredential.Key: next}))

	if got := get(t, oldAdmin, http.MethodGet, "/api/v1/namespaces"); got != http.StatusUnauthorized {
		t.Errorf("revoked certificate that was just used: got %d, want 401", got)
	}
	for _, tc := range []struct {
		groups []string
		want   int
	}{
		{old.Groups(), http.StatusUnauthorized},
		{[]string{admincredential.Group}, http.StatusUnauthorized},
		{next.Groups(), http.StatusOK},
		{[]string{"system:masters"}, http.StatusOK},
	} {
		if got := get(t, c.as(t, "admin", tc.groups...), http.MethodGet, "/api/v1/namespaces"); got != tc.want {
			t.Errorf("%v: got %d, want %d", tc.groups, got, tc.want)
		}
		if got, want := c.mayUseNodeAPI(t, "admin", tc.groups...), tc.want == http.StatusOK; got != want {
			t.Errorf("%v: got access to nodes %v, want %v", tc.groups, got, want)
		}
	}
	for open := true; open; {
		_, open = <-watch.ResultChan()
	}
	if ctx.Err() != nil {
		t.Error("the watch lasted until the test's deadline, want the revocation to end it")
	}
}

func TestKubeletClient_NeedsNoGroup(t *testing.T) {
	if !start(t).mayUseNodeAPI(t, "kube-apiserver-kubelet-client") {
		t.Error("the kubelet client is denied the node API, want it allowed by its user name")
	}
}

func (c *cluster) ledger() credentials.Ledger {
	return credentials.Ledger{Records: records.Store{Local: c.store, Proposer: c.proposer}, Authority: c.dir.Authority}
}

// revocationLimit is the promise of `controld kubeconfig revoke`.
const revocationLimit = 2 * time.Second

func TestRevocation_EndsTheStreamsOfOnlyThatUser(t *testing.T) {
	n, user := newMockStreamingNode(t, "stream-revoked"), "revoked-"+rand.Text()
	revoked := *n
	revoked.admin = n.cluster.as(t, user, "system:masters")
	revoked.client = client(t, revoked.admin)
	results := map[string]func() string{}
	for _, kind := range []string{"exec websocket", "exec spdy", "attach websocket", "attach spdy", "logs"} {
		results[kind] = revoked.openStream(t, kind)
	}
	other, err := n.client.CoreV1().ConfigMaps("default").Watch(testContext(t), metav1.ListOptions{FieldSelector: "metadata.name=stream-revoked"})
	requireNoError(t, err)
	defer other.Stop()

	requireNoError(t, n.cluster.ledger().Revoke(t.Context(), user))
	began := time.Now()
	for kind, result := range results {
		if got, took := result(), time.Since(began); got != "error" || took > revocationLimit {
			t.Errorf("%s: got %s after %v, want an error within %v", kind, got, took, revocationLimit)
		}
	}
	_, err = n.client.CoreV1().ConfigMaps("default").Create(t.Context(), &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: "stream-revoked"}}, metav1.CreateOptions{})
	requireNoError(t, err)
	if event := <-other.ResultChan(); event.Type != "ADDED" {
		t.Errorf("got the event %+v, want another user's watch to continue", event)
	}
	requireNoError(t, n.client.CoreV1().ConfigMaps("default").Delete(t.Context(), "stream-revoked", metav1.DeleteOptions{}))
}

func TestRevocation_AppliesToReviewsOfCertificatesOnly(t *testing.T) {
	c, user := start(t), "reviewed-"+rand.Text()
	requireNoError(t, c.ledger().Revoke(t.Context(), user))
	for id, want := range map[string]bool{"X509SHA256=00": false, "JTI=00": true} {
		review, err := c.admin(t).AuthorizationV1().SubjectAccessReviews().Create(testContext(t), &authorizationv1.SubjectAccessReview{
			Spec: authorizationv1.SubjectAccessReviewSpec{
				User: user, Groups: []string{"system:masters"}, Extra: map[string]authorizationv1.ExtraValue{"authentication.kubernetes.io/credential-id": {id}},
				ResourceAttributes: &authorizationv1.ResourceAttributes{Verb: "create", Resource: "nodes", Subresource: "proxy", Name: "n1"},
			},
		}, metav1.CreateOptions{})
		requireNoError(t, err)
		if review.Status.Allowed != want {
			t.Errorf("%s: got %+v, want allowed=%t", id, review.Status, want)
		}
	}
	impersonating := c.as(t, "admin", "system:masters")
	impersonating.Impersonate = rest.ImpersonationConfig{UserName: user, Groups: []string{"system:masters"}}
	_, err := client(t, impersonating).CoreV1().Namespaces().List(testContext(t), metav1.ListOptions{})
	requireNoError(t, err)
}

func TestRevocation_EndsTheFeedAndTheWritesOfANode(t *testing.T) {
	c, n := start(t), newSessionNode(t)
	name := "feed-" + strings.ToLower(rand.Text())
	feed, ended := nodefeed.NewReceiver(slog.Default()), make(chan error, 1)
	api := client(t, c.as(t, credentials.NodePrefix+name, "system:nodes")).CoreV1().RESTClient()
	go func() { ended <- feed.Follow(t.Context(), api, &nodefeed.Position{}, nil) }()
	poll.Until(t, within, "the feed is open", func() bool { return feed.PeerReadyWithin(0) })

	requireNoError(t, c.ledger().Revoke(t.Context(), credentials.NodePrefix+name))
	select {
	case err := <-ended:
		t.Log(err)
	case <-time.After(revocationLimit):
		t.Errorf("the feed is still open after %v", revocationLimit)
	}
	n.wantWrite(t, "another node renews its Lease", n.renew(t, n.session), "", 0)

	requireNoError(t, c.ledger().Revoke(t.Context(), credentials.NodePrefix+n.lease.Name))
	poll.Until(t, within, "the node is told that it is unauthorized", func() bool {
		err := n.renew(t, n.session)
		if err == nil {
			t.Fatal("a revoked node has renewed its Lease")
		}
		return apierrors.IsUnauthorized(err)
	})
}
