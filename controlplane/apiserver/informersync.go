package apiserver

import (
	"reflect"
	"sync/atomic"
	"time"

	"k8s.io/client-go/informers"
)

// syncResultTTL is how long readyz can overlook an informer that was started after the others had synced.
const syncResultTTL = time.Second

// syncCachingFactory makes upstream's readiness check informer-sync cheap. That check starts a goroutine for each
// informer, and every node requests readyz periodically. An informer that has synced stays synced.
type syncCachingFactory struct {
	informers.SharedInformerFactory
	// started is closed when the server's own informers are running. Earlier results are not cached.
	started <-chan struct{}
	last    atomic.Pointer[syncResult]
}

type syncResult struct {
	synced map[reflect.Type]bool
	at     time.Time
}

// WaitForCacheSync repeats a recent result in which all informers had synced. The caller must not change the map.
func (f *syncCachingFactory) WaitForCacheSync(stop <-chan struct{}) map[reflect.Type]bool {
	select {
	case <-f.started:
	default:
		return f.SharedInformerFactory.WaitForCacheSync(stop)
	}
	if last := f.last.Load(); last != nil && time.Since(last.at) < syncResultTTL {
		return last.synced
	}
	synced := f.SharedInformerFactory.WaitForCacheSync(stop)
	for _, ok := range synced {
		if !ok {
			return synced
		}
	}
	f.last.Store(&syncResult{synced, time.Now()})
	return synced
}
