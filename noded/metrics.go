package noded

import (
	"math"
	"net/http"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tripod-cluster/tripod/nodeagent/bootstrap"
)

// requestMetrics counts what this node asks of the API, under the names that Kubernetes' own programs have for it.
type requestMetrics struct {
	count *prometheus.CounterVec
	took  *prometheus.HistogramVec
}

func newRequestMetrics() requestMetrics {
	return requestMetrics{
		prometheus.NewCounterVec(prometheus.CounterOpts{Name: "rest_client_requests_total", Help: "Requests to the API."}, []string{"code", "method", "host"}),
		prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: "rest_client_request_duration_seconds", Help: "From a request to the API to the head of its answer.",
			Buckets: []float64{0.005, 0.025, 0.1, 0.25, 0.5, 1, 2, 4, 8, 15, 30, 60}}, []string{"verb", "host"}),
	}
}

func (m requestMetrics) watch(next http.RoundTripper) http.RoundTripper {
	return countedRequests{m, next}
}

type countedRequests struct {
	requestMetrics
	next http.RoundTripper
}

func (c countedRequests) RoundTrip(r *http.Request) (*http.Response, error) {
	began, code := time.Now(), "<error>"
	resp, err := c.next.RoundTrip(r)
	if err == nil {
		code = strconv.Itoa(resp.StatusCode)
	}
	c.count.WithLabelValues(code, r.Method, r.URL.Host).Inc()
	c.took.WithLabelValues(r.Method, r.URL.Host).Observe(time.Since(began).Seconds())
	return resp, err
}

// WrappedRoundTripper lets client-go reach the transport below.
func (c countedRequests) WrappedRoundTripper() http.RoundTripper { return c.next }

// identityMetrics are those of this node as a client of the cluster. Names are kubelet's, for which alerts exist.
func (d *daemon) identityMetrics() []prometheus.Collector {
	out := []prometheus.Collector{d.requests.count, d.requests.took}
	for _, c := range []struct {
		of           *bootstrap.Manager
		left, errors string
	}{
		{d.certs, "kubelet_certificate_manager_client_ttl_seconds", "kubelet_certificate_manager_client_expiration_renew_errors"},
		{d.serving, "kubelet_certificate_manager_server_ttl_seconds", "kubelet_server_expiration_renew_errors"},
	} {
		out = append(out,
			prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: c.left, Help: "Seconds until the certificate ends; +Inf while there is none."}, func() float64 {
				if ends := c.of.Expiry(); !ends.IsZero() {
					return math.Trunc(time.Until(ends).Seconds())
				}
				return math.Inf(1)
			}),
			prometheus.NewCounterFunc(prometheus.CounterOpts{Name: c.errors, Help: "Renewals of the certificate that failed."}, func() float64 { return float64(c.of.Failures.Load()) }))
	}
	return out
}
