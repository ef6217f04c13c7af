package daemon

import (
	"context"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"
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
