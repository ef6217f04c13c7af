package podlogs

import (
	"context"
	"sync"
)

// Slots bounds the searches in progress, in total and for each namespace. A limit for each user would not hold, because
// a team can create ServiceAccounts.
type Slots struct {
	Total, PerNamespace int

	mu       sync.Mutex
	used     int
	byName   map[string]int
	released chan struct{} // closed at the next release
}

// TryAcquire reports whether it took a slot, which the caller must then release.
func (s *Slots) TryAcquire(namespace string) bool { return s.acquire(namespace) == nil }

// Acquire waits for a slot until ctx ends.
func (s *Slots) Acquire(ctx context.Context, namespace string) error {
	for {
		released := s.acquire(namespace)
		if released == nil {
			return nil
		}
		select {
		case <-released:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// acquire returns nil if it took a slot, and otherwise the channel to wait for.
func (s *Slots) acquire(namespace string) <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byName == nil {
		s.byName, s.released = map[string]int{}, make(chan struct{})
	}
	if s.used >= s.Total || s.byName[namespace] >= s.PerNamespace {
		return s.released
	}
	s.used++
	s.byName[namespace]++
	return nil
}

// Release gives a slot back.
func (s *Slots) Release(namespace string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.used--
	if s.byName[namespace]--; s.byName[namespace] == 0 {
		delete(s.byName, namespace)
	}
	close(s.released)
	s.released = make(chan struct{})
}
