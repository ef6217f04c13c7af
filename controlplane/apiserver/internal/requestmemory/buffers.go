package requestmemory

import (
	"context"
	"sync"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
)

const (
	// bufferedObjects is more than upstream's storage buffers for one watch: 100 stored objects, 100 decoded ones, and those
	// that it is decoding.
	bufferedObjects = 256
	// bufferedCost is the memory for each stored byte of such an object.
	bufferedCost = 2
)

// watchBuffers accounts for a watch that upstream's storage serves, such as one of Events. Unlike the other watches, it has its
// own copies of the objects. Nothing tells which of them the client has read, so the last bufferedObjects always count.
type watchBuffers struct {
	budget *Budget

	mu sync.Mutex
	// current replaces previous once it has bufferedObjects objects. It is nil after the watch has ended.
	previous, current *Reservation
	currentObjects    int
}

type buffersKey struct{}

// WithWatchBuffers returns a context for ReserveBuffered. The caller must call release when the watch ends.
func WithWatchBuffers(ctx context.Context, budget *Budget) (_ context.Context, release func()) {
	b := &watchBuffers{budget: budget, previous: budget.NewReservation(ctx), current: budget.NewReservation(ctx)}
	return context.WithValue(ctx, buffersKey{}, b), func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.previous.Release()
		b.current.Release()
		b.current = nil
	}
}

// ReserveBuffered reserves the memory of objects that upstream's storage is about to get for a watch. An error must end the
// watch. It does not wait, because the objects are already in memory.
func ReserveBuffered(ctx context.Context, objects, storedBytes int) error {
	b, ok := ctx.Value(buffersKey{}).(*watchBuffers)
	if !ok {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.current == nil {
		return nil
	}
	if b.currentObjects >= bufferedObjects {
		b.previous.Release()
		b.previous, b.current, b.currentObjects = b.current, b.budget.NewReservation(ctx), 0
	}
	b.currentObjects += objects
	if !b.current.TryGrow(bufferedCost * int64(storedBytes)) {
		return apierrors.NewTooManyRequests("the watches of Events use too much memory on this peer: open fewer at once", 1)
	}
	return nil
}
