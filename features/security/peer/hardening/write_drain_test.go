package hardening

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"
)

func TestWriteDrain_DefersNewWritesAndAwaitsRunningOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const vip, own, requestTime = "192.0.2.10", "192.0.2.1", 2 * drainPeriod
		d := &writeDrain{vip: net.ParseIP(vip)}
		handler := d.wrap(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { time.Sleep(requestTime) }))
		send := func(method, address string) *httptest.ResponseRecorder {
			ctx := context.WithValue(t.Context(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.ParseIP(address)})
			w := httptest.NewRecorder()
			handler.ServeHTTP(w, httptest.NewRequestWithContext(ctx, method, "/api/v1/namespaces", nil))
			return w
		}
		start := time.Now()
		go send(http.MethodPost, vip)
		synctest.Wait()
		d.drain(t.Context())
		if got := time.Since(start); got < requestTime || got >= drainTimeout {
			t.Errorf("the drain took %s, want about %s", got, requestTime)
		}
		if w := send(http.MethodPost, vip); w.Code != http.StatusTooManyRequests || w.Header().Get("Retry-After") == "" {
			t.Errorf("write to the virtual IP: got %d %v, want 429 with Retry-After", w.Code, w.Header())
		}
		if read, direct := send(http.MethodGet, vip).Code, send(http.MethodPost, own).Code; read != http.StatusOK || direct != http.StatusOK {
			t.Errorf("got %d for a read and %d for a write to the peer's own address, want 200", read, direct)
		}
	})
}
