package daemon

import (
	"net/http"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// requestMetrics measures this node's API requests, using client-go's metric names.
type requestMetrics struct {
	count    *prometheus.CounterVec
	duration *prometheus.HistogramVec
}

func newRequestMetrics() requestMetrics {
	return requestMetrics{
		prometheus.NewCounterVec(prometheus.CounterOpts{Name: "rest_client_requests_total", Help: "Number of API requests, by status code, method and host."}, []string{"code", "method", "host"}),
		prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: "rest_client_request_duration_seconds", Help: "Time from sending an API request to receiving the response headers.",
			Buckets: []float64{0.005, 0.025, 0.1, 0.25, 0.5, 1, 2, 4, 8, 15, 30, 60}}, []string{"verb", "host"}),
	}
}

func (m requestMetrics) wrap(next http.RoundTripper) http.RoundTripper {
	return metricsTransport{m, next}
}

type metricsTransport struct {
	requestMetrics
	next http.RoundTripper
}

func (c metricsTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	began, code := time.Now(), "<error>"
	resp, err := c.next.RoundTrip(r)
	if err == nil {
		code = strconv.Itoa(resp.StatusCode)
	}
	c.count.WithLabelValues(code, r.Method, r.URL.Host).Inc()
	c.duration.WithLabelValues(r.Method, r.URL.Host).Observe(time.Since(began).Seconds())
	return resp, err
}

// WrappedRoundTripper lets client-go reach the transport below.
func (c metricsTransport) WrappedRoundTripper() http.RoundTripper { return c.next }
