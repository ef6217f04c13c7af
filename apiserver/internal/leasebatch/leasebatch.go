// Package leasebatch makes a peer of a large cluster start its nodes' Lease renewals in batches.
//
// Renewals arrive evenly spread, so each one would need its own Raft round and its own fsync on every peer, and would
// run with cold CPU caches. A renewal has seconds to complete. It is only delayed here, and then takes the normal path.
package leasebatch

import (
	"net/http"
	"strings"
	"sync"
	"time"
)

const (
	pathPrefix = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/"
	// maxInterval is the longest time between batches, and so the longest delay.
	maxInterval = 200 * time.Millisecond
	// The interval is halved until batches have at most maxMeanBatch renewals, because other requests wait behind a batch.
	maxMeanBatch = 10
	// Batching is active while the previous rateWindow had at least minRenewals, which takes about 100 nodes on this peer.
	rateWindow  = 10 * time.Second
	minRenewals = 50
)

// Filter delays the renewals among the requests to next. It must come before priority and fairness, so that a waiting
// renewal occupies no seat.
func Filter(next http.Handler) http.Handler {
	var rate renewalRate
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if isNodeRenewal(r) {
			// The wall clock lets peers with synchronized clocks share Raft rounds. It cannot lengthen the delay.
			interval, now := rate.record(), time.Now()
			time.Sleep(interval - now.Sub(now.Truncate(interval)))
		}
		next.ServeHTTP(w, r)
	})
}

// isNodeRenewal reports whether a node renews its own Lease. A client that renews many Leases one after another must not
// be slowed down. The certificate is not verified yet, which is harmless, because the result grants nothing.
func isNodeRenewal(r *http.Request) bool {
	node, ok := strings.CutPrefix(r.URL.Path, pathPrefix)
	return ok && r.Method == http.MethodPut && r.TLS != nil && len(r.TLS.PeerCertificates) > 0 &&
		r.TLS.PeerCertificates[0].Subject.CommonName == "system:node:"+node
}

// renewalRate counts renewals in consecutive windows.
type renewalRate struct {
	mu          sync.Mutex
	windowStart time.Time
	count       int
	interval    time.Duration
}

// record counts a renewal, and returns the time between batches, or 0 if renewals are too rare to form any.
func (r *renewalRate) record() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	if age := time.Since(r.windowStart); age >= rateWindow {
		r.interval = 0
		if age < 2*rateWindow {
			r.interval = batchInterval(r.count)
		}
		r.windowStart, r.count = time.Now(), 0
	}
	r.count++
	return r.interval
}

// batchInterval returns the time between batches for a number of renewals per rateWindow.
func batchInterval(renewals int) time.Duration {
	if renewals < minRenewals {
		return 0
	}
	interval := maxInterval
	for time.Duration(renewals)*interval > maxMeanBatch*rateWindow {
		interval /= 2
	}
	return interval
}
