package timeline

import (
	"maps"
	"time"

	"golang.org/x/time/rate"
)

const (
	// The limit of an object admits every exit of a container that restarts with the default backoff.
	objectBurst          = 20
	objectRefillInterval = 4 * time.Minute
	// The limit of a namespace only bounds the work. fairShare protects the other namespaces' entries.
	namespaceRefillInterval = time.Second
	// Beyond maxWorkloadBuckets, further objects have only their namespace's limit, and further namespaces share one.
	maxWorkloadBuckets = 4096
)

// workloadLimits has token buckets for each namespace and each object, for the kinds that workloads cause. What an
// object's bucket refuses costs its namespace nothing.
type workloadLimits struct {
	namespaces map[workloadKey]*bucket
	objects    map[workloadKey]*rate.Limiter
}

type workloadKey struct {
	kind                            Kind
	namespace, namespaceUID, object string
}

func newWorkloadLimits() workloadLimits {
	return workloadLimits{namespaces: map[workloadKey]*bucket{}, objects: map[workloadKey]*rate.Limiter{}}
}

// admit reports whether the entry may be recorded, and counts it otherwise.
func (l workloadLimits) admit(e Entry, queueFull bool) bool {
	key := workloadKey{kind: e.Kind, namespace: e.Namespace, namespaceUID: e.NamespaceUID}
	objectKey := key
	objectKey.object = Truncate(e.Object)
	if l.namespaces[key] == nil && len(l.namespaces) >= maxWorkloadBuckets {
		key = workloadKey{kind: e.Kind}
	}
	if l.namespaces[key] == nil {
		l.namespaces[key] = &bucket{tokens: rate.NewLimiter(rate.Every(namespaceRefillInterval), burstEntries)}
	}
	namespace, object := l.namespaces[key], l.objects[objectKey]
	if queueFull || object != nil && !object.Allow() || !namespace.tokens.Allow() {
		namespace.dropped++
		namespace.warning = namespace.warning || e.Warning
		return false
	}
	if object == nil && e.Kind != KindDeletion && len(l.objects) < maxWorkloadBuckets {
		l.objects[objectKey] = rate.NewLimiter(rate.Every(objectRefillInterval), objectBurst)
		l.objects[objectKey].Allow()
	}
	return true
}

// summarize works like that of rateLimits. Its entries have a namespace but no object.
func (l workloadLimits) summarize(enqueue func(Entry) bool) {
	maps.DeleteFunc(l.objects, func(_ workloadKey, tokens *rate.Limiter) bool { return tokens.Tokens() >= objectBurst })
	for key, b := range l.namespaces {
		if b.dropped > 0 {
			if enqueue(Entry{Kind: key.kind, Namespace: key.namespace, NamespaceUID: key.namespaceUID, Warning: b.warning, Message: b.summary()}) {
				b.dropped, b.warning = 0, false
			}
		} else if b.tokens.Tokens() >= burstEntries {
			delete(l.namespaces, key)
		}
	}
}
