package images

import (
	"context"
	"sync"
)

// sourceCopies are the running copies that need their source volume to stay unused, by the source's name.
// A pod that wants the volume cancels the copy instead of waiting for it. The zero value is ready to use.
type sourceCopies struct {
	mu      sync.Mutex
	cancels map[string]context.CancelFunc
}

// register returns a context that ends when the volume is wanted. The caller holds the volume's name
// until it has called unregister, so there is one copy of a volume at a time.
func (s *sourceCopies) register(volume string) (wanted context.Context, unregister func()) {
	wanted, cancel := context.WithCancel(context.Background())
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cancels == nil {
		s.cancels = map[string]context.CancelFunc{}
	}
	s.cancels[volume] = cancel
	return wanted, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.cancels, volume)
		cancel()
	}
}

// cancel ends the copy of the volume, if there is one. It does not wait.
func (s *sourceCopies) cancel(volume string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if cancel := s.cancels[volume]; cancel != nil {
		cancel()
	}
}
