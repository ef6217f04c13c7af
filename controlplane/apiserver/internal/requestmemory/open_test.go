package requestmemory

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// openWatches starts count watches of one user, and returns when they all wait. Each calls handle if it is admitted.
func openWatches(t *testing.T, o *OpenRequests, count int, query string, handle http.HandlerFunc) {
	for range count {
		r := httptest.NewRequestWithContext(as(t.Context(), "a"), http.MethodGet, "/?"+query, nil)
		r.Header.Set("Accept-Encoding", "gzip")
		go func() { _ = o.Serve(&endableResponse{ended: make(chan struct{})}, r, handle) }()
	}
	synctest.Wait()
}

type endableResponse struct {
	http.ResponseWriter
	ended chan struct{}
}

func (r *endableResponse) SetWriteDeadline(time.Time) error {
	close(r.ended)
	return nil
}

func TestOpenRequests_CountSelectorsAndCompressors(t *testing.T) {
	for _, c := range []struct {
		name, query              string
		wantOpen, wantCompressed int64
	}{
		{name: "informers", query: "sendInitialEvents=true", wantOpen: 100, wantCompressed: 16},
		{name: "large selectors", query: "labelSelector=" + strings.Repeat("a,", 100_000), wantOpen: 33, wantCompressed: 33},
	} {
		synctest.Test(t, func(t *testing.T) {
			var open, compressed atomic.Int64
			openWatches(t, NewOpenRequests(1<<30), 100, c.query, func(_ http.ResponseWriter, r *http.Request) {
				open.Add(1)
				compressed.Add(int64(len(r.Header.Values("Accept-Encoding"))))
				<-r.Context().Done()
			})
			if open.Load() != c.wantOpen || compressed.Load() != c.wantCompressed {
				t.Errorf("%s: got %d watches, and %d that accept gzip; want %d and %d",
					c.name, open.Load(), compressed.Load(), c.wantOpen, c.wantCompressed)
			}
		})
	}
}

func TestSendEvent_EndsBlockedWatchesBeyondTheBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const watches, storedBytes = 1000, 128 << 10
		o, clientReads := NewOpenRequests(1<<30), make(chan struct{})
		var blocked atomic.Int64
		openWatches(t, o, watches, "", func(w http.ResponseWriter, r *http.Request) {
			_ = SendEvent(WithWatch(r.Context(), NewBudget(0), w), storedBytes, func() error {
				blocked.Add(1)
				defer blocked.Add(-1)
				select {
				case <-w.(*endableResponse).ended:
				case <-clientReads:
				}
				return nil
			})
		})
		<-time.After(blockedAfter)
		if synctest.Wait(); blocked.Load() < 100 || blocked.Load() > 256 {
			t.Errorf("got %d blocked watches with 1 MiB each, want 100 to 256", blocked.Load())
		}
		close(clientReads)
		if synctest.Wait(); o.requests.free != o.requests.total {
			t.Errorf("got %d free bytes at the end, want all %d", o.requests.free, o.requests.total)
		}
	})
}
