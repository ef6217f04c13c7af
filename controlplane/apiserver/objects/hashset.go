package objects

import "sync"

// hashSet remembers the hashes of inputs that have passed a costly check. The zero value is empty, and it is safe for
// concurrent use.
type hashSet struct {
	mu     sync.RWMutex
	hashes map[uint64]struct{}
}

func (s *hashSet) has(hash uint64) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	_, known := s.hashes[hash]
	return known
}

// add starts over if the set already has limit entries.
func (s *hashSet) add(hash uint64, limit int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.hashes == nil || len(s.hashes) >= limit {
		s.hashes = map[uint64]struct{}{}
	}
	s.hashes[hash] = struct{}{}
}
