package leasebatch

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"
)

func TestFilter_DelaysOnlyFrequentRenewalsByNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		handler := Filter(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusConflict) }))
		const interval, offset = maxInterval, maxInterval / 4
		// send takes one interval, and sends its request at offset.
		send := func(method, path, user string, want time.Duration) {
			t.Helper()
			r, w := httptest.NewRequest(method, path, nil), httptest.NewRecorder()
			r.TLS = &tls.ConnectionState{}
			if user != "" {
				r.TLS.PeerCertificates = []*x509.Certificate{{Subject: pkix.Name{CommonName: user}}}
			}
			time.Sleep(offset)
			began := time.Now()
			handler.ServeHTTP(w, r)
			if got := time.Since(began); got != want || w.Code != http.StatusConflict {
				t.Fatalf("%s %s by %q: got the status %d after %s, want the handler's status after %s", method, path, user, w.Code, got, want)
			}
			time.Sleep(interval - offset - want)
		}
		const lease, node = pathPrefix + "a", "system:node:a"
		for range 100 { // a small cluster
			send(http.MethodPut, lease, node, 0)
			time.Sleep(time.Second - interval)
		}
		for range rateWindow / interval {
			send(http.MethodPut, lease, node, 0)
		}
		for range minRenewals {
			send(http.MethodPut, lease, node, interval-offset)
		}
		send(http.MethodGet, lease, node, 0)
		send(http.MethodPut, lease, "admin", 0)
		send(http.MethodPut, lease, "", 0)
		send(http.MethodPut, "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/a", node, 0)
		time.Sleep(2 * rateWindow)
		send(http.MethodPut, lease, node, 0)
	})
}

func TestBatchInterval_ShrinksAsRenewalsGrow(t *testing.T) {
	for renewals, want := range map[int]time.Duration{49: 0, 50: maxInterval, 500: maxInterval, 501: maxInterval / 2, 5000: maxInterval / 16} {
		if got := batchInterval(renewals); got != want {
			t.Errorf("%d renewals: got %s, want %s", renewals, got, want)
		}
	}
}
