package server

import (
	"net/http"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"

	"github.com/tripod-cluster/tripod/nodeagent/stats"
)

func (s *Server) metricsRoutes(m *http.ServeMux) {
	m.HandleFunc("GET /stats/summary", s.summary)
	m.Handle("GET /metrics", series(s.cfg.Gatherer))
	m.Handle("GET /metrics/resource", s.measured(stats.Options{}, stats.Resource))
	m.Handle("GET /metrics/cadvisor", s.measured(stats.Options{Whole: true}, stats.CAdvisor))
	m.Handle("GET /metrics/probes", collected(s.cfg.Pods.Probes()))
	m.Handle("GET /metrics/slis", collected(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "kubernetes_healthcheck", Help: "1 while the check passes.", ConstLabels: prometheus.Labels{"name": "syncloop", "type": "healthz"},
	}, func() float64 {
		if s.cfg.Healthy() != nil {
			return 0
		}
		return 1
	})))
}

func series(g prometheus.Gatherer) http.Handler {
	return promhttp.HandlerFor(g, promhttp.HandlerOpts{ErrorHandling: promhttp.ContinueOnError})
}

func collected(c prometheus.Collector) http.Handler {
	reg := prometheus.NewRegistry()
	reg.MustRegister(c)
	return series(reg)
}

// measured serves a measurement in a form, which has a series that tells of a failure.
func (s *Server) measured(want stats.Options, form func(*stats.Node) []*dto.MetricFamily) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		n, _ := s.measure(r, want)
		series(prometheus.GathererFunc(func() ([]*dto.MetricFamily, error) { return form(n), nil })).ServeHTTP(w, r)
	})
}

func (s *Server) summary(w http.ResponseWriter, r *http.Request) {
	var brief bool
	if v := r.FormValue("only_cpu_and_memory"); v != "" {
		var err error
		if brief, err = strconv.ParseBool(v); err != nil {
			http.Error(w, "only_cpu_and_memory is "+strconv.Quote(v)+": use true or false", http.StatusBadRequest)
			return
		}
	}
	n, err := s.measure(r, stats.Options{Rates: true, Whole: !brief})
	if err != nil {
		writeError(w, err)
		return
	}
	writeJSON(w, stats.Summary(n))
}

func (s *Server) measure(r *http.Request, want stats.Options) (*stats.Node, error) {
	n, err := s.cfg.Pods.Measure(r.Context(), want)
	switch {
	case r.Context().Err() != nil: // the caller has gone
	case err != nil:
		s.log.Warn("node API: cannot collect node statistics", "err", err)
	case n.Lack != nil:
		s.log.Warn("node API: node statistics are incomplete", "err", n.Lack)
	}
	return n, err
}
