package images

import (
	"context"
	"sync"

	"github.com/tripod-cluster/tripod/api/disks"
)

// waitsForCopy is how often a pod waits for a volume's lock, for two seconds each, before it cancels a copy.
const waitsForCopy = 5

// lockForPod lets a short copy finish, because a cancelled clone cannot be made until the pod stops.
func (p *Pool) lockForPod(ctx context.Context, name string) (done func(), err error) {
	for range waitsForCopy {
		if done, err = p.lockNameAndDir(ctx, "opened", "volumes", name); disks.CodeOf(err) != disks.Aborted {
			return done, err
		}
	}
	p.runningCopies.cancel(name)
	return p.lockNameAndDir(ctx, "opened", "volumes", name)
}

// runningCopies are the running copies that need their source volume to stay unused, by the source's name.
// A pod that wants the volume waits briefly, and then cancels the copy. The zero value is ready to use.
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
