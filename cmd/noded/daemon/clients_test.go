package daemon

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/nodefeed"
	"github.com/tripod-cluster/tripod/nodeagent/feature"
)

// emptyAPI answers every request in memory with an empty object.
type emptyAPI struct{}

func (emptyAPI) RoundTrip(*http.Request) (*http.Response, error) {
	return &http.Response{StatusCode: http.StatusOK, Header: http.Header{"Content-Type": {"application/json"}}, Body: io.NopCloser(strings.NewReader("{}"))}, nil
}

func TestDedicatedAPIClients_TokenReviewsDoNotDelayLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, err := newDedicatedAPIClients(&rest.Config{Host: "http://api.invalid", Transport: emptyAPI{}, QPS: 200, Burst: 800})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		defer wg.Wait()
		defer cancel()
		for range 1000 {
			wg.Go(func() {
				_, _ = c.tokenReviews.AuthenticationV1().TokenReviews().Create(ctx, &authenticationv1.TokenReview{}, metav1.CreateOptions{})
			})
		}
		synctest.Wait()
		began := time.Now()
		if _, err := c.heartbeat.CoordinationV1().Leases("kube-node-lease").Get(ctx, "n1", metav1.GetOptions{}); err != nil || time.Since(began) > 0 {
			t.Errorf("a Lease request took %v and got %v, want no wait and no error", time.Since(began), err)
		}
	})
}

func TestAPIClient_WarnsOfADeniedFeed(t *testing.T) {
	node := &feature.Node{Name: "n1", Feed: nodefeed.NewReceiver(slog.New(slog.DiscardHandler))}
	warnings := (&apiClient{node: node}).feature().Warnings
	if got := warnings(); len(got) != 0 {
		t.Errorf("got %+v before any request, want no warning", got)
	}
	err := node.Feed.Follow(t.Context(), clientReturningForbidden(t).CoreV1().RESTClient(), &nodefeed.Position{}, nil)
	if got := warnings(); err == nil || len(got) != 1 || got[0].Code != health.NodeFeedDenied {
		t.Errorf("got %+v after the error %v, want the warning %s", got, err, health.NodeFeedDenied)
	}
}
