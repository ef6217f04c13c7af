package objects

import (
	"time"

	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apiserver/pkg/storage/cacher/metrics"
	etcdmetrics "k8s.io/apiserver/pkg/storage/etcd3/metrics"
	base "k8s.io/component-base/metrics"
)

// meters are a resource's series in the metrics of upstream's watch cache, which dashboards know.
type meters struct {
	name                 schema.GroupResource
	received, dispatched base.CounterMetric
	initial              base.CounterMetric
	terminated, failed   counter
	history              base.GaugeMetric
}

// counter makes its series when it first counts.
type counter struct {
	vec  *base.CounterVec
	name schema.GroupResource
}

func (c counter) Inc() { c.vec.WithLabelValues(c.name.Group, c.name.Resource).Inc() }

func newMeters(name schema.GroupResource) meters {
	metrics.Register() // a series that is made before that counts nothing
	g, r := name.Group, name.Resource
	return meters{
		name: name, received: metrics.EventsReceivedCounter.WithLabelValues(g, r), dispatched: metrics.EventsCounter.WithLabelValues(g, r),
		initial: metrics.InitCounter.WithLabelValues(g, r), history: metrics.WatchCacheCapacity.WithLabelValues(g, r),
		terminated: counter{metrics.TerminatedWatchersCounter, name}, failed: counter{metrics.WatchCacheInitializationErrors, name},
	}
}

func (m *meters) loaded(took time.Duration, rev int64) {
	metrics.WatchCacheInitializations.WithLabelValues(m.name.Group, m.name.Resource).Inc()
	metrics.WatchCacheInitializationDuration.WithLabelValues(m.name.Group, m.name.Resource).Observe(took.Seconds())
	metrics.RecordResourceVersion(m.name, uint64(rev))
}

func (m *meters) followed(events int, rev int64, history int) {
	m.received.Add(float64(events))
	m.dispatched.Add(float64(events))
	m.history.Set(float64(history))
	metrics.RecordResourceVersion(m.name, uint64(rev))
	for range events {
		etcdmetrics.RecordEtcdEvent(m.name)
	}
}

func (m *meters) waited(since time.Time) {
	metrics.WatchCacheReadWait.WithLabelValues(m.name.Group, m.name.Resource).Observe(time.Since(since).Seconds())
}

func (m *meters) listed(index string, fetched, returned int, consistent bool) {
	metrics.RecordListCacheMetrics(m.name, index, fetched, returned)
	if consistent {
		metrics.ConsistentReadTotal.WithLabelValues(m.name.Group, m.name.Resource, "true", "false").Inc()
	}
}
