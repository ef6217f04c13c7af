package objects

import (
	"time"

	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apiserver/pkg/storage/cacher/metrics"
	etcdmetrics "k8s.io/apiserver/pkg/storage/etcd3/metrics"
	base "k8s.io/component-base/metrics"
)

// cacheMetrics holds a resource's series of upstream's watch cache metrics, so that existing dashboards work.
type cacheMetrics struct {
	name                 schema.GroupResource
	received, dispatched base.CounterMetric
	initial              base.CounterMetric
	terminated, failed   lazyCounter
	history              base.GaugeMetric
}

// lazyCounter creates its series on the first increment.
type lazyCounter struct {
	vec  *base.CounterVec
	name schema.GroupResource
}

func (c lazyCounter) Inc() { c.vec.WithLabelValues(c.name.Group, c.name.Resource).Inc() }

func newCacheMetrics(name schema.GroupResource) cacheMetrics {
	metrics.Register() // a series that is created before registration records nothing
	g, r := name.Group, name.Resource
	return cacheMetrics{
		name: name, received: metrics.EventsReceivedCounter.WithLabelValues(g, r), dispatched: metrics.EventsCounter.WithLabelValues(g, r),
		initial: metrics.InitCounter.WithLabelValues(g, r), history: metrics.WatchCacheCapacity.WithLabelValues(g, r),
		terminated: lazyCounter{metrics.TerminatedWatchersCounter, name}, failed: lazyCounter{metrics.WatchCacheInitializationErrors, name},
	}
}

func (m *cacheMetrics) recordLoad(took time.Duration, rev int64) {
	metrics.WatchCacheInitializations.WithLabelValues(m.name.Group, m.name.Resource).Inc()
	metrics.WatchCacheInitializationDuration.WithLabelValues(m.name.Group, m.name.Resource).Observe(took.Seconds())
	metrics.RecordResourceVersion(m.name, uint64(rev))
}

func (m *cacheMetrics) recordEvents(events int, rev int64, history int) {
	m.received.Add(float64(events))
	m.dispatched.Add(float64(events))
	m.history.Set(float64(history))
	metrics.RecordResourceVersion(m.name, uint64(rev))
	for range events {
		etcdmetrics.RecordEtcdEvent(m.name)
	}
}

func (m *cacheMetrics) recordWait(since time.Time) {
	metrics.WatchCacheReadWait.WithLabelValues(m.name.Group, m.name.Resource).Observe(time.Since(since).Seconds())
}

func (m *cacheMetrics) recordList(index string, fetched, returned int, consistent bool) {
	metrics.RecordListCacheMetrics(m.name, index, fetched, returned)
	if consistent {
		metrics.ConsistentReadTotal.WithLabelValues(m.name.Group, m.name.Resource, "true", "false").Inc()
	}
}
