package dra

import (
	"context"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
)

// metrics have kubelet's names, labels and buckets.
type metrics struct {
	claims            *Claims
	claimsInUse       *prometheus.Desc
	operationDuration *prometheus.HistogramVec
	grpcCallDuration  *prometheus.HistogramVec
}

func newMetrics(c *Claims, r prometheus.Registerer) *metrics {
	buckets := prometheus.ExponentialBucketsRange(0.1, 40, 15)
	m := &metrics{
		claims:      c,
		claimsInUse: prometheus.NewDesc("dra_resource_claims_in_use", "ResourceClaims that are prepared on this node, by driver; <any> counts each once.", []string{"driver_name"}, nil),
		operationDuration: prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: "dra_operations_duration_seconds",
			Help: "Time taken to prepare or unprepare all ResourceClaims of a pod.", Buckets: buckets}, []string{"operation_name", "is_error"}),
		grpcCallDuration: prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: "dra_grpc_operations_duration_seconds",
			Help: "How long calls to DRA drivers took.", Buckets: buckets}, []string{"driver_name", "method_name", "grpc_status_code"}),
	}
	if r != nil {
		r.MustRegister(m, m.operationDuration, m.grpcCallDuration)
	}
	return m
}

func (m *metrics) observeOperation(name string, began time.Time, err error) {
	m.operationDuration.WithLabelValues(name, strconv.FormatBool(err != nil)).Observe(time.Since(began).Seconds())
}

// latencyInterceptor records the duration of calls to a driver.
func (m *metrics) latencyInterceptor(driver string) grpc.UnaryClientInterceptor {
	return func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, call grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		began := time.Now()
		err := call(ctx, method, req, reply, conn, opts...)
		m.grpcCallDuration.WithLabelValues(driver, method, status.Code(err).String()).Observe(time.Since(began).Seconds())
		return err
	}
}

func (m *metrics) Describe(ch chan<- *prometheus.Desc) { ch <- m.claimsInUse }

func (m *metrics) Collect(ch chan<- prometheus.Metric) {
	const anyDriver = "<any>"
	counts := map[string]int{anyDriver: 0}
	for _, r := range m.claims.allRecords() {
		if len(r.pendingDrivers(m.claims.cfg.Boot)) > 0 {
			continue
		}
		counts[anyDriver]++
		for driver := range r.Drivers {
			counts[driver]++
		}
	}
	for driver, n := range counts {
		ch <- prometheus.MustNewConstMetric(m.claimsInUse, prometheus.GaugeValue, float64(n), driver)
	}
}
