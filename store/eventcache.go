package store

import (
	"sync/atomic"

	"go.etcd.io/etcd/api/v3/mvccpb"
)

const (
	cachedEvents        = 512
	maxCachedEventBytes = 32 << 10
)

// eventCache lets all watchers of a recent change share one event, so that its value is decompressed once.
type eventCache [cachedEvents]atomic.Pointer[cachedEvent]

type cachedEvent struct {
	version, previous *Version
	event             mvccpb.Event
}

// get returns the event of the change at an index of the history. previous may be nil.
func (c *eventCache) get(index int, version, previous *Version) *mvccpb.Event {
	if previous != nil {
		index += cachedEvents / 2
	}
	slot := &c[index%cachedEvents]
	if e := slot.Load(); e != nil && e.version == version && e.previous == previous {
		return &e.event
	}
	e := &cachedEvent{version: version, previous: previous, event: mvccpb.Event{Kv: version.KeyValue(), PrevKv: previous.KeyValue()}}
	if !live(version) {
		e.event.Type = mvccpb.Event_DELETE
	}
	if eventBytes(&e.event) <= maxCachedEventBytes {
		slot.Store(e)
	}
	return &e.event
}

func eventBytes(e *mvccpb.Event) int {
	return len(e.Kv.Key) + len(e.Kv.Value) + len(e.PrevKv.GetValue())
}
