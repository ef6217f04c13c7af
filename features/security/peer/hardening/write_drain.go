package hardening

import (
	"context"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/tripod-cluster/tripod/internal/host/delay"
)

const (
	// drainPeriod is the minimum time for which writes are deferred, and drainTimeout the maximum.
	drainPeriod  = time.Second
	drainTimeout = 10 * time.Second
	// retryAfterSeconds covers drainPeriod and the move of the virtual IP.
	retryAfterSeconds = "3"
)

// writeDrain keeps writes to the virtual IP from failing in a planned restart. Moving the address resets its
// connections. Clients repeat a read after that, but not a write, whose outcome is unknown. So new writes are first
// answered with 429 and Retry-After, as a stopping kube-apiserver does, and running writes get time to finish.
type writeDrain struct {
	vip      net.IP // nil if the cluster has none
	draining atomic.Bool
	inFlight atomic.Int64
}

// WithWriteDrain wraps the API server's handler, so that Run can drain the writes to the virtual IP before a restart.
func (m *Manager) WithWriteDrain(next http.Handler) http.Handler { return m.writes.wrap(next) }

// DrainWrites prepares a restart that another feature requests.
func (m *Manager) DrainWrites(ctx context.Context) { m.writes.drain(ctx) }

func (d *writeDrain) wrap(next http.Handler) http.Handler {
	if d.vip == nil {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if d.isWriteToVIP(r) {
			d.inFlight.Add(1)
			defer d.inFlight.Add(-1)
			if d.draining.Load() {
				w.Header().Set("Retry-After", retryAfterSeconds)
				w.Header().Set("Connection", "close")
				http.Error(w, "this peer is restarting; try again", http.StatusTooManyRequests)
				return
			}
		}
		next.ServeHTTP(w, r)
	})
}

func (d *writeDrain) isWriteToVIP(r *http.Request) bool {
	if r.Method == http.MethodGet || r.Method == http.MethodHead || !strings.HasPrefix(r.URL.Path, "/api") {
		return false
	}
	local, ok := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	return ok && local.IP.Equal(d.vip) && r.Header.Get("Upgrade") == ""
}

// drain defers all further writes, and waits for the running ones. It also waits without a virtual IP, so that the
// response to `controld harden` is sent before the admin socket closes.
func (d *writeDrain) drain(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, drainTimeout)
	defer cancel()
	d.draining.Store(true)
	for pause := drainPeriod; delay.Sleep(ctx, pause) && d.inFlight.Load() > 0; {
		pause = 50 * time.Millisecond
	}
}
