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
	name                             schema.GroupResource
	eventsReceived, eventsDispatched base.CounterMetric
	initialEvents                    base.CounterMetric
	terminatedWatchers, failed       lazyCounter
	historySize                      base.GaugeMetric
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
		name: name, eventsReceived: metrics.EventsReceivedCounter.WithLabelValues(g, r), eventsDispatched: metrics.EventsCounter.WithLabelValues(g, r),
		initialEvents: metrics.InitCounter.WithLabelValues(g, r), historySize: metrics.WatchCacheCapacity.WithLabelValues(g, r),
		terminatedWatchers: lazyCounter{metrics.TerminatedWatchersCounter, name}, failed: lazyCounter{metrics.WatchCacheInitializationErrors, name},
	}
}

func (m *cacheMetrics) recordLoad(took time.Duration, rev int64) {
	metrics.WatchCacheInitializations.WithLabelValues(m.name.Group, m.name.Resource).Inc()
	metrics.WatchCacheInitializationDuration.WithLabelValues(m.name.Group, m.name.Resource).Observe(took.Seconds())
	metrics.RecordResourceVersion(m.name, uint64(rev))
}

func (m *cacheMetrics) recordEvents(events int, rev int64, history int) {
	m.eventsReceived.Add(float64(events))
	m.eventsDispatched.Add(float64(events))
	m.historySize.Set(float64(history))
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
