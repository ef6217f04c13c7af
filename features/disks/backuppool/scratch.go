package backuppool

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/api/disks"
)

// evictionTimeout is enough to stop a restore and to unmount its volume.
const evictionTimeout = 30 * time.Second

// ErrScratchEvicted is the cause with which the context of a scratch volume ends.
var ErrScratchEvicted = errors.New("the pool needed the space of the scratch volume")

// ScratchPool is a pool that lends free space to a test restore.
type ScratchPool interface {
	// WithScratch creates a volume that the pool does not list, calls use with it, and erases it. Backend.Keep erases it
	// after a crash. It takes at most half of the free space and none from the trash, or else fails with ResourceExhausted.
	// Whatever needs its space later evicts it, before any deleted volume is erased.
	WithScratch(ctx context.Context, spec ScratchSpec, use func(context.Context, disks.Device) error) error
}

// ScratchSpec describes a scratch volume.
type ScratchSpec struct {
	Size   int64  // the least size in bytes
	FSType string // empty for a raw block volume
	// SectorBytes is the sector size of a raw block volume, if the pool can choose one. 0 means any.
	SectorBytes int
}

// CheckScratchFits rejects a scratch volume that would take more than half of the free bytes.
func CheckScratchFits(pool string, size, free int64) error {
	if size <= free/2 {
		return nil
	}
	return disks.Errorf(disks.ResourceExhausted, "the scratch volume needs %s, which is more than half of the %s that pool %s has free",
		disks.Bytes(size), disks.Bytes(max(free, 0)), pool)
}

// ScratchSlot connects a pool's scratch volume with those who may need its space. The zero value is ready to use.
type ScratchSlot struct {
	mu     sync.Mutex
	cancel context.CancelCauseFunc
	erased chan struct{} // nil while the slot is free
}

// Occupy returns a context that Evict ends. Until the caller has erased the volume and called release, it must not wait
// for a lock that a caller of Evict may hold.
func (s *ScratchSlot) Occupy(ctx context.Context) (_ context.Context, release func(), _ error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.erased != nil {
		return nil, nil, errors.New("the pool has another scratch volume")
	}
	ctx, s.cancel = context.WithCancelCause(ctx)
	s.erased = make(chan struct{})
	return ctx, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.cancel(nil)
		close(s.erased)
		s.erased = nil
	}, nil
}

// IsOccupied reports whether there is a scratch volume.
func (s *ScratchSlot) IsOccupied() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.erased != nil
}

// Evict waits until the scratch volume is erased, and reports whether there was one.
func (s *ScratchSlot) Evict() (bool, error) {
	s.mu.Lock()
	cancel, erased := s.cancel, s.erased
	s.mu.Unlock()
	if erased == nil {
		return false, nil
	}
	cancel(ErrScratchEvicted)
	select {
	case <-erased:
		return true, nil
	case <-time.After(evictionTimeout):
		return false, disks.Errorf(disks.Aborted, "the scratch volume of a test restore is being erased: retry later")
	}
}
