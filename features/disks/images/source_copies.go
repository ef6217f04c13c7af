package images

import (
	"context"
	"sync"
)

// runningCopies are the running copies that need their source volume to stay unused, by the source's name.
// A pod that wants the volume cancels the copy instead of waiting for it. The zero value is ready to use.
type runningCopies struct {
	mu                   sync.Mutex
	cancelBySourceVolume map[string]context.CancelFunc
}

// register returns a context that is cancelled when a pod needs the volume. The caller holds the volume's lock until it
// has called unregister, so only one copy of a volume runs at a time.
func (s *runningCopies) register(volume string) (wanted context.Context, unregister func()) {
	wanted, cancel := context.WithCancel(context.Background())
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cancelBySourceVolume == nil {
		s.cancelBySourceVolume = map[string]context.CancelFunc{}
	}
	s.cancelBySourceVolume[volume] = cancel
	return wanted, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.cancelBySourceVolume, volume)
		cancel()
	}
}

// cancel cancels the running copy of the volume, if any, without waiting for it.
func (s *runningCopies) cancel(volume string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if cancel := s.cancelBySourceVolume[volume]; cancel != nil {
		cancel()
	}
}
