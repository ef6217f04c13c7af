package apiserver

import (
	_ "unsafe" // for go:linkname

	"github.com/prometheus/client_golang/prometheus"
	"k8s.io/apiserver/pkg/endpoints/metrics"
	"k8s.io/apiserver/pkg/endpoints/request"
	base "k8s.io/component-base/metrics"
	"k8s.io/component-base/metrics/legacyregistry"
)

// This file counts the watches that have moved to a node's session. They no longer have a request, so
// upstream's code does not count them.

// longRunningRequests is upstream's apiserver_longrunning_requests. Its only exported user, metrics.RecordLongRunning,
// would need a blocked goroutine for each watch.
//
//go:linkname longRunningRequests k8s.io/apiserver/pkg/endpoints/metrics.longRunningRequestsGauge
var longRunningRequests *base.GaugeVec

var sessionWatches = prometheus.NewGaugeVec(prometheus.GaugeOpts{
	Name: "tripod_apiserver_session_watches",
	Help: "Number of open watches that have moved to a node's session.",
}, []string{"group", "resource", "scope"})

func init() { legacyregistry.RawMustRegister(sessionWatches) }

// countMovedWatch counts a watch until the caller calls uncount, which it must do exactly once. In
// apiserver_longrunning_requests, the watch stays in the series of its request.
func countMovedWatch(info *request.RequestInfo) (uncount func()) {
	scope := metrics.CleanScope(info)
	all := longRunningRequests.WithLabelValues(metrics.MethodWatch, info.APIGroup, info.APIVersion, info.Resource, info.Subresource, scope, metrics.APIServerComponent)
	moved := sessionWatches.WithLabelValues(info.APIGroup, info.Resource, scope)
	all.Inc()
	moved.Inc()
	return func() {
		all.Dec()
		moved.Dec()
	}
}
