package scheduling

import (
	"slices"
	"sync"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/tools/cache"
)

// storageSubscriptions wakes the reservations that wait for a PVC or a PV. It wakes only those that name the object,
// because a broadcast would take quadratic time when many volumes are provisioned together. The zero value is ready for
// concurrent use.
type storageSubscriptions struct {
	mu            sync.Mutex
	channelsByKey map[string][]chan struct{}
}

// SubscribeStorage implements plugin.Objects.
func (s *storageSubscriptions) SubscribeStorage(keys ...string) (changed <-chan struct{}, cancel func()) {
	signal := make(chan struct{}, 1)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.channelsByKey == nil {
		s.channelsByKey = map[string][]chan struct{}{}
	}
	for _, key := range keys {
		s.channelsByKey[key] = append(s.channelsByKey[key], signal)
	}
	return signal, func() { s.unsubscribe(signal, keys) }
}

func (s *storageSubscriptions) unsubscribe(signal chan struct{}, keys []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, key := range keys {
		s.channelsByKey[key] = slices.DeleteFunc(s.channelsByKey[key], func(c chan struct{}) bool { return c == signal })
		if len(s.channelsByKey[key]) == 0 {
			delete(s.channelsByKey, key)
		}
	}
}

// storageHandler is for the informers of PVCs and PVs.
func (s *storageSubscriptions) storageHandler() cache.ResourceEventHandler {
	return cache.ResourceEventHandlerFuncs{AddFunc: s.onChange, UpdateFunc: func(_, o any) { s.onChange(o) }, DeleteFunc: s.onChange}
}

func (s *storageSubscriptions) onChange(object any) {
	switch o := deleted[any](object).(type) {
	case *corev1.PersistentVolumeClaim:
		s.notify(claimKey(o))
	case *corev1.PersistentVolume:
		s.notify(o.Name)
		if ref := o.Spec.ClaimRef; ref != nil {
			s.notify(ref.Namespace + "/" + ref.Name)
		}
	}
}

func (s *storageSubscriptions) notify(key string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, signal := range s.channelsByKey[key] {
		select {
		case signal <- struct{}{}:
		default:
		}
	}
}
