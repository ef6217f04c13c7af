package apiserver

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/endpoints/request"
	genericapiserver "k8s.io/apiserver/pkg/server"
	"k8s.io/client-go/kubernetes/scheme"
)

// budgetedServer has a budget of 8 MiB. Its requests run until finish is closed.
type budgetedServer struct {
	handler http.Handler
	running atomic.Int64
	finish  chan struct{}
}

func newBudgetedServer() *budgetedServer {
	s := &budgetedServer{finish: make(chan struct{})}
	config := &genericapiserver.Config{
		MaxRequestBodyBytes: 3 << 20, Serializer: scheme.Codecs,
		LongRunningFunc: func(_ *http.Request, info *request.RequestInfo) bool { return info.Subresource == "proxy" },
	}
	s.handler = queueLargeBodies(config, 1<<30)(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.running.Add(1)
		<-s.finish
		if _, err := io.Copy(w, r.Body); err != nil {
			w.WriteHeader(http.StatusBadRequest)
		}
	}))
	return s
}

type budgetedRequest struct {
	size        int
	chunked     bool
	subresource string
	// user is a new one for each request if it is empty.
	user string
	// upload, if set, replaces the body.
	upload io.Reader
}

func (s *budgetedServer) send(ctx context.Context, q budgetedRequest) *httptest.ResponseRecorder {
	ctx = request.WithRequestInfo(ctx, &request.RequestInfo{IsResourceRequest: true, Subresource: q.subresource})
	ctx = request.WithUser(ctx, &user.DefaultInfo{Name: cmp.Or(q.user, rand.Text())})
	r, w := httptest.NewRequestWithContext(ctx, http.MethodPost, "/", bytes.NewReader(make([]byte, q.size))), httptest.NewRecorder()
	if q.chunked {
		r.ContentLength = -1
	}
	if q.upload != nil {
		r.Body = io.NopCloser(q.upload)
	}
	s.handler.ServeHTTP(w, r)
	return w
}

func TestQueueLargeBodies_BoundsTheRunningBytes(t *testing.T) {
	const clients = 12
	for name, tc := range map[string]struct {
		request     budgetedRequest
		wantRunning int64
	}{
		"large":             {request: budgetedRequest{size: 1 << 20}, wantRunning: 8},
		"large of one user": {request: budgetedRequest{size: 1 << 20, user: "a"}, wantRunning: 4},
		"large and chunked": {request: budgetedRequest{size: 1 << 20, chunked: true}, wantRunning: 2},
		"beyond the budget": {request: budgetedRequest{size: 9 << 20}, wantRunning: 2},
		"small and chunked": {request: budgetedRequest{size: 100, chunked: true}, wantRunning: clients},
		"proxied":           {request: budgetedRequest{size: 1 << 20, subresource: "proxy"}, wantRunning: clients},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newBudgetedServer()
				var requests sync.WaitGroup
				for range clients {
					requests.Go(func() {
						if w := s.send(t.Context(), tc.request); w.Code != http.StatusOK || w.Body.Len() != tc.request.size {
							t.Errorf("got the status %d and %d bytes, want 200 and %d", w.Code, w.Body.Len(), tc.request.size)
						}
					})
				}
				if synctest.Wait(); s.running.Load() != tc.wantRunning {
					t.Errorf("got %d running requests, want %d", s.running.Load(), tc.wantRunning)
				}
				close(s.finish)
				requests.Wait()
			})
		})
	}
}

func TestQueueLargeBodies_OnlyLargeBodiesWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newBudgetedServer()
		defer close(s.finish)
		for range 9 {
			go s.send(t.Context(), budgetedRequest{size: 1 << 20})
		}
		synctest.Wait()
		go s.send(t.Context(), budgetedRequest{size: maxUnbudgetedBody})
		if synctest.Wait(); s.running.Load() != 9 {
			t.Errorf("got %d running requests, want 8 large ones and the small one", s.running.Load())
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if w := s.send(ctx, budgetedRequest{size: 1 << 20}); w.Code != http.StatusTooManyRequests {
			t.Errorf("got the status %d for a request that ended in the queue, want 429", w.Code)
		}
	})
}

func TestQueueLargeBodies_StalledUploadsGiveTheirRoomBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newBudgetedServer()
		defer close(s.finish)
		var uploads []*io.PipeWriter
		for range 8 {
			body, upload := io.Pipe()
			uploads = append(uploads, upload)
			go s.send(t.Context(), budgetedRequest{size: 1 << 20, upload: body})
		}
		synctest.Wait()
		go s.send(t.Context(), budgetedRequest{size: 1 << 20})
		<-time.After(maxBudgetedUpload)
		if synctest.Wait(); s.running.Load() != 1 {
			t.Errorf("got %d running requests, want the one whose body has arrived", s.running.Load())
		}
		for _, upload := range uploads {
			if err := upload.Close(); err != nil {
				t.Fatal(err)
			}
		}
		if synctest.Wait(); s.running.Load() != 8 {
			t.Errorf("got %d running requests after the uploads, want the 8 that fit", s.running.Load())
		}
	})
}
