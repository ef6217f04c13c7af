package requestlimits

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/endpoints/request"
	genericapiserver "k8s.io/apiserver/pkg/server"
	"k8s.io/client-go/kubernetes/scheme"
)

// smallPeer has 1 GiB, and an object of 1 MiB with the name large. Its requests run until finish is closed.
type smallPeer struct {
	handler http.Handler
	running atomic.Int64
	finish  chan struct{}
}

func newSmallPeer() *smallPeer {
	p := &smallPeer{finish: make(chan struct{})}
	server := &genericapiserver.Config{
		MaxRequestBodyBytes: 3 << 20, Serializer: scheme.Codecs,
		LongRunningFunc: func(_ *http.Request, info *request.RequestInfo) bool { return info.Subresource == "proxy" },
	}
	p.handler = Filter(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		p.running.Add(1)
		select {
		case <-p.finish:
		case <-r.Context().Done():
		}
		if _, err := io.Copy(w, r.Body); err != nil {
			w.WriteHeader(http.StatusBadRequest)
		}
	}), Config{
		Server: server, Memory: 1 << 30,
		IsSystemUser: func(who user.Info) bool { return who.GetName() == user.APIServerUser },
		StoredSize: func(_ schema.GroupResource, _, name string) int {
			return map[string]int{"large": 1 << 20, "small": 5000}[name]
		},
		CheckServed: func(resource schema.GroupResource) error {
			if resource.Resource == "unserved" {
				return io.ErrShortBuffer
			}
			return nil
		},
	})
	return p
}

type testRequest struct {
	method, user, body string
	info               request.RequestInfo
	chunked            bool
	// upload, if set, replaces the body.
	upload io.Reader
}

func (p *smallPeer) send(ctx context.Context, q testRequest) *httptest.ResponseRecorder {
	q.info.IsResourceRequest = true
	ctx = request.WithUser(request.WithRequestInfo(ctx, &q.info), &user.DefaultInfo{Name: q.user})
	r, w := httptest.NewRequestWithContext(ctx, cmp.Or(q.method, http.MethodPost), "/", strings.NewReader(q.body)), httptest.NewRecorder()
	if q.chunked {
		r.ContentLength = -1
	}
	if q.upload != nil {
		r.Body = io.NopCloser(q.upload)
	}
	p.handler.ServeHTTP(w, r)
	return w
}

func text(size int) string { return `"` + strings.Repeat("x", size-2) + `"` }

func TestFilter_BoundsTheRunningRequestsOfAUser(t *testing.T) {
	const clients = 12
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2))
	large, small := request.RequestInfo{Name: "large"}, request.RequestInfo{Name: "small"}
	for name, c := range map[string]struct {
		request     testRequest
		wantRunning int64
	}{
		"largest body":            {request: testRequest{body: text(3 << 20)}, wantRunning: 2},
		"slow writes":             {request: testRequest{body: text(1 << 20)}, wantRunning: 4},
		"large and chunked":       {request: testRequest{body: text(100_000), chunked: true}, wantRunning: 5},
		"small but dense":         {request: testRequest{body: "[" + strings.Repeat("0,", 30_000) + "0]"}, wantRunning: 3},
		"reads of a large object": {request: testRequest{method: http.MethodGet, info: large}, wantRunning: 5},
		"patch of a large object": {request: testRequest{method: http.MethodPatch, info: large, body: "{}"}, wantRunning: 1},
		"patch of a small object": {request: testRequest{method: http.MethodPatch, info: small, body: "{}"}, wantRunning: clients},
		"small and chunked":       {request: testRequest{body: text(100), chunked: true}, wantRunning: clients},
		"proxied":                 {request: testRequest{body: text(1 << 20), info: request.RequestInfo{Subresource: "proxy"}}, wantRunning: clients},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := newSmallPeer()
				var requests sync.WaitGroup
				for range clients {
					requests.Go(func() {
						if w := p.send(t.Context(), c.request); w.Code != http.StatusOK || !bytes.Equal(w.Body.Bytes(), []byte(c.request.body)) {
							t.Errorf("got the status %d and %d bytes, want 200 and %d", w.Code, w.Body.Len(), len(c.request.body))
						}
					})
				}
				if synctest.Wait(); p.running.Load() != c.wantRunning {
					t.Errorf("got %d running requests, want %d", p.running.Load(), c.wantRunning)
				}
				close(p.finish)
				requests.Wait()
			})
		})
	}
}

func TestFilter_TwoUsersWhoseRequestsHangDoNotBlockAThird(t *testing.T) {
	for name, stallsUpload := range map[string]bool{"slow webhook": false, "stalled upload": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := newSmallPeer()
				stalled, upload := io.Pipe()
				for _, user := range []string{"a", "b"} {
					for range 20 {
						q := testRequest{user: user, body: text(3 << 20)}
						if stallsUpload {
							q.upload = stalled
						}
						go p.send(t.Context(), q)
					}
					synctest.Wait()
				}
				before := p.running.Load()
				go p.send(t.Context(), testRequest{user: "c", body: text(1 << 20)})
				if synctest.Wait(); p.running.Load() != before+1 {
					t.Errorf("got %d running requests, want the third user's in addition to %d", p.running.Load(), before)
				}
				close(p.finish)
				if err := upload.Close(); err != nil {
					t.Fatal(err)
				}
				synctest.Wait()
			})
		})
	}
}

func TestFilter_CancelledWriteKeepsItsMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, patch := newSmallPeer(), testRequest{method: http.MethodPatch, info: request.RequestInfo{Name: "large"}, body: "{}"}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		p.send(ctx, patch)
		close(p.finish)
		if w := p.send(t.Context(), patch); w.Code != http.StatusTooManyRequests {
			t.Errorf("got the status %d right after the cancelled write, want 429", w.Code)
		}
		<-time.After(2 * time.Minute)
		if w := p.send(t.Context(), patch); w.Code != http.StatusOK {
			t.Errorf("got the status %d later, want 200", w.Code)
		}
	})
}

func TestFilter_RefusesAnUnservedResource(t *testing.T) {
	p := newSmallPeer()
	close(p.finish)
	w := p.send(t.Context(), testRequest{method: http.MethodGet, info: request.RequestInfo{Resource: "unserved", Verb: "watch"}})
	if w.Code != http.StatusServiceUnavailable || !strings.Contains(w.Body.String(), io.ErrShortBuffer.Error()) {
		t.Errorf("got the status %d with %s, want 503 with the reason", w.Code, w.Body)
	}
}

func TestFilter_UsersCannotBlockTheControlPlane(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newSmallPeer()
		for i := range 100 {
			go p.send(t.Context(), testRequest{user: fmt.Sprint(i), body: text(1 << 20)})
		}
		synctest.Wait()
		before := p.running.Load()
		go p.send(t.Context(), testRequest{user: user.APIServerUser, body: text(1 << 20)})
		if synctest.Wait(); before == 100 || p.running.Load() != before+1 {
			t.Errorf("got %d running requests, want the control plane's in addition to %d of 100", p.running.Load(), before)
		}
		close(p.finish)
		synctest.Wait()
	})
}

func TestFilter_BoundsTheOpenRequestsOfAUser(t *testing.T) {
	const attempts = 5000
	for _, c := range []struct {
		name, user       string
		info             request.RequestInfo
		minOpen, maxOpen int64
	}{
		{name: "watches", user: "a", info: request.RequestInfo{Verb: "watch"}, minOpen: 2000, maxOpen: 4096},
		{name: "streams", user: "a", info: request.RequestInfo{Subresource: "proxy"}, minOpen: 2000, maxOpen: 4096},
		{name: "the control plane", user: user.APIServerUser, info: request.RequestInfo{Verb: "watch"}, minOpen: attempts, maxOpen: attempts},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p, q := newSmallPeer(), testRequest{method: http.MethodGet, user: c.user, info: c.info}
				var refused atomic.Int64
				for range attempts {
					go func() {
						if p.send(t.Context(), q).Code == http.StatusTooManyRequests {
							refused.Add(1)
						}
					}()
				}
				synctest.Wait()
				open := p.running.Load()
				if open < c.minOpen || open > c.maxOpen || open+refused.Load() != attempts {
					t.Errorf("got %d open requests and %d with the status 429, want %d to %d open", open, refused.Load(), c.minOpen, c.maxOpen)
				}
				go p.send(t.Context(), testRequest{method: http.MethodGet, user: "other", info: c.info})
				if synctest.Wait(); p.running.Load() != open+1 {
					t.Error("another user's request was refused")
				}
				close(p.finish)
				synctest.Wait()
				if w := p.send(t.Context(), q); w.Code != http.StatusOK {
					t.Errorf("got the status %d after the others have ended, want 200", w.Code)
				}
			})
		})
	}
}
