package clusterdns

import (
	"errors"
	"time"

	"github.com/miekg/dns"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/tripod-cluster/tripod/api/sitedns/upstreams"
)

// The types of cached responses.
const (
	cacheSuccess = "success"
	cacheDenial  = "denial"
)

// corednsMetrics has the series that dashboards for CoreDNS query, under its names and labels.
type corednsMetrics struct {
	family                                     string // of the clients' addresses: 1 for IPv4, and 2 for IPv6
	requests, doRequests, responses, cacheHits *prometheus.CounterVec
	duration, requestSize, responseSize        *prometheus.HistogramVec
	cacheMisses                                prometheus.Counter
}

func newCorednsMetrics(reg prometheus.Registerer, routes *router) (*corednsMetrics, error) {
	const server = "dns://:53"
	labels := prometheus.Labels{"server": server}
	cacheLabels := prometheus.Labels{"server": server, "zones": upstreams.Root}
	sizes := []float64{0, 100, 200, 300, 400, 511, 1023, 2047, 4095, 8291, 16e3, 32e3, 48e3, 64e3}
	m := &corednsMetrics{
		family: "1",
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "coredns_dns_requests_total", Help: "DNS queries. The zone is a stub domain or the root.", ConstLabels: labels}, []string{"zone", "proto", "family", "type"}),
		doRequests: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "coredns_dns_do_requests_total", Help: "DNS queries that ask for DNSSEC records.", ConstLabels: labels}, []string{"zone"}),
		responses: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "coredns_dns_responses_total", Help: "DNS responses, by response code.", ConstLabels: labels}, []string{"zone", "rcode"}),
		duration: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "coredns_dns_request_duration_seconds", Help: "Time to answer a DNS query.", ConstLabels: labels, Buckets: prometheus.ExponentialBuckets(0.00025, 2, 16)}, []string{"zone"}),
		requestSize: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "coredns_dns_request_size_bytes", Help: "Size of DNS queries.", ConstLabels: labels, Buckets: sizes}, []string{"zone", "proto"}),
		responseSize: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "coredns_dns_response_size_bytes", Help: "Size of DNS responses.", ConstLabels: labels, Buckets: sizes}, []string{"zone", "proto"}),
		cacheHits: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "coredns_cache_hits_total", Help: "DNS queries answered from the cache. Cluster names are not cached.", ConstLabels: cacheLabels}, []string{"type"}),
		cacheMisses: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "coredns_cache_misses_total", Help: "DNS queries for upstream servers that were not in the cache.", ConstLabels: cacheLabels}),
	}
	if routes.own.Is6() {
		m.family = "2"
	}
	if reg == nil {
		return m, nil
	}
	// Series that start at zero give an idle node's dashboard data.
	m.doRequests.WithLabelValues(upstreams.Root)
	m.duration.WithLabelValues(upstreams.Root)
	m.responses.WithLabelValues(upstreams.Root, "NOERROR")
	for _, proto := range []string{"udp", "tcp"} {
		m.requests.WithLabelValues(upstreams.Root, proto, m.family, "A")
		m.requestSize.WithLabelValues(upstreams.Root, proto)
		m.responseSize.WithLabelValues(upstreams.Root, proto)
	}
	collectors := []prometheus.Collector{m.requests, m.doRequests, m.responses, m.duration, m.requestSize, m.responseSize, m.cacheHits, m.cacheMisses}
	for _, kind := range []string{cacheSuccess, cacheDenial} {
		m.cacheHits.WithLabelValues(kind)
		collectors = append(collectors, prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "coredns_cache_entries", Help: "Number of cached DNS responses, by type (success, denial).",
			ConstLabels: prometheus.Labels{"server": server, "zones": upstreams.Root, "type": kind},
		}, func() float64 { return float64(routes.current().cache.count(kind, time.Now())) }))
	}
	var err error
	for _, c := range collectors {
		err = errors.Join(err, reg.Register(c))
	}
	return m, err
}

func (m *corednsMetrics) observe(zone, proto string, request *dns.Msg, rcode, responseBytes int, took time.Duration) {
	m.requests.WithLabelValues(zone, proto, m.family, typeLabel(request.Question[0].Qtype)).Inc()
	if o := request.IsEdns0(); o != nil && o.Do() {
		m.doRequests.WithLabelValues(zone).Inc()
	}
	m.responses.WithLabelValues(zone, dns.RcodeToString[rcode]).Inc()
	m.duration.WithLabelValues(zone).Observe(took.Seconds())
	m.requestSize.WithLabelValues(zone, proto).Observe(float64(request.Len()))
	m.responseSize.WithLabelValues(zone, proto).Observe(float64(responseBytes))
}

// typeLabel groups the rare types, so that clients cannot create many series.
func typeLabel(qtype uint16) string {
	switch qtype {
	case dns.TypeA, dns.TypeAAAA, dns.TypeANY, dns.TypeAXFR, dns.TypeCNAME, dns.TypeDNSKEY, dns.TypeDS, dns.TypeHTTPS, dns.TypeIXFR,
		dns.TypeMX, dns.TypeNS, dns.TypeNSEC, dns.TypeNSEC3, dns.TypePTR, dns.TypeRRSIG, dns.TypeSOA, dns.TypeSRV, dns.TypeTXT:
		return dns.TypeToString[qtype]
	}
	return "other"
}
