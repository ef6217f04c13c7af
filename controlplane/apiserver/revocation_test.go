package apiserver_test

import (
	"crypto/rand"
	"net/http"
	"testing"

	authorizationv1 "k8s.io/api/authorization/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/auth/admincredential"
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
