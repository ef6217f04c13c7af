package server

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	authenticationv1 "k8s.io/api/authentication/v1"
	authorizationv1 "k8s.io/api/authorization/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
)

type transportFunc func(*http.Request) (*http.Response, error)

func (f transportFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// blockingReviewAPI is an API that answers reviews in memory, once unblock is closed. It accepts only the token "good".
type blockingReviewAPI struct {
	unblock          chan struct{}
	tokenReviewCount atomic.Int32
}

func (s *blockingReviewAPI) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var review authenticationv1.TokenReview
	if err := json.NewDecoder(r.Body).Decode(&review); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	if review.Kind != "TokenReview" {
		_ = json.NewEncoder(w).Encode(authorizationv1.SubjectAccessReview{Status: authorizationv1.SubjectAccessReviewStatus{Allowed: true}})
		return
	}
	s.tokenReviewCount.Add(1)
	<-s.unblock
	review.Status = authenticationv1.TokenReviewStatus{Authenticated: review.Spec.Token == "good", User: authenticationv1.UserInfo{Username: "scraper"}}
	_ = json.NewEncoder(w).Encode(review)
}

func TestHandler_UnknownTokensCauseBoundedReviews(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		api := &blockingReviewAPI{unblock: make(chan struct{})}
		client, err := kubernetes.NewForConfig(&rest.Config{Host: "http://api.invalid", QPS: -1, ContentConfig: rest.ContentConfig{ContentType: "application/json"},
			Transport: transportFunc(func(r *http.Request) (*http.Response, error) {
				w := httptest.NewRecorder()
				api.ServeHTTP(w, r)
				return w.Result(), nil
			})})
		if err != nil {
			t.Fatal(err)
		}
		s, err := New(Config{NodeName: "n1", Pods: &fakePods{}, Client: client, Certificate: func() (*tls.Certificate, error) { return nil, nil }, ClientCAs: x509.NewCertPool})
		if err != nil {
			t.Fatal(err)
		}
		get := func(source, token string) int {
			r, w := httptest.NewRequest(http.MethodGet, "/healthz", nil), httptest.NewRecorder()
			r.RemoteAddr = source + ":4000"
			r.Header.Set("Authorization", "Bearer "+token)
			s.Handler().ServeHTTP(w, r)
			return w.Code
		}
		var wg sync.WaitGroup
		var throttled atomic.Int32
		for i := range 100 {
			wg.Go(func() {
				if get("192.0.2.1", fmt.Sprint("bad", i)) == http.StatusTooManyRequests {
					throttled.Add(1)
				}
			})
		}
		synctest.Wait()
		if got, refused := api.tokenReviewCount.Load(), throttled.Load(); got != maxTokenReviewsPerSource || refused != 100-maxTokenReviewsPerSource {
			t.Errorf("one source caused %d reviews and got %d times 429, want %d and %d", got, refused, maxTokenReviewsPerSource, 100-maxTokenReviewsPerSource)
		}
		// Requests with one token share a review, so that a scraper's parallel requests all pass.
		for range 20 {
			wg.Go(func() {
				if got := get("192.0.2.2", "good"); got != http.StatusOK {
					t.Errorf("a valid token from another source: got %d, want 200", got)
				}
			})
		}
		synctest.Wait()
		for i := range 100 {
			wg.Go(func() { get(fmt.Sprint("198.51.100.", i), fmt.Sprint("other", i)) })
		}
		synctest.Wait()
		if got := api.tokenReviewCount.Load(); got != maxInFlightTokenReviews {
			t.Errorf("many sources caused %d reviews, want %d", got, maxInFlightTokenReviews)
		}
		close(api.unblock)
		wg.Wait()

		for i := range tokenCacheSize + 1 {
			s.auth.refused.put([32]byte{byte(i), byte(i >> 8)}, struct{}{}, deniedTTL)
		}
		before := api.tokenReviewCount.Load()
		if got := get("192.0.2.2", "good"); got != http.StatusOK || api.tokenReviewCount.Load() != before {
			t.Errorf("after many refused tokens: got %d and %d more reviews, want 200 from the cache", got, api.tokenReviewCount.Load()-before)
		}
	})
}
