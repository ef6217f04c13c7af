package pools

import (
	"iter"
	"log/slog"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/features/disks/images"
)

const (
	// measurementCacheTTL is how long a pool's measurement is cached.
	measurementCacheTTL = 5 * time.Second
	// measurementWaitTimeout is how long a caller waits for a measurement. After that the previous one is used, so
	// that a pool whose disk hangs does not stop the node from watching its other disks.
	measurementWaitTimeout = time.Second
)

// Reservations knows how much of each file system the directory pools have reserved for volumes.
// It is safe for concurrent use.
type Reservations struct {
	pools []*reservation
	log   *slog.Logger
}

// NewReservations returns the reservations of these pools. It reads no disk yet.
func NewReservations(all map[string]disks.Backend, log *slog.Logger) *Reservations {
	r := &Reservations{log: log}
	for _, b := range all {
		if p, ok := b.(*images.Pool); ok {
			r.pools = append(r.pools, &reservation{pool: p})
		}
	}
	return r
}

// On returns the bytes that volumes occupy on the file system of dir, including deleted ones in the trash. The figure may
// be a few seconds old.
func (r *Reservations) On(dir string) (bytes uint64) {
	for _, measured := range r.poolsOn(dir) {
		bytes += uint64(measured.Bytes + measured.TrashBytes)
	}
	return bytes
}

// TrashOn returns the part of On that ReclaimTrash can free.
func (r *Reservations) TrashOn(dir string) (bytes uint64) {
	for p, measured := range r.poolsOn(dir) {
		if !p.reclaimFailed.Load() {
			bytes += uint64(measured.TrashBytes)
		}
	}
	return bytes
}

// ReclaimTrash begins to take space from the trash, until the file system of dir has the given number of bytes available.
func (r *Reservations) ReclaimTrash(dir string, available uint64) {
	var pools []*reservation
	for p, measured := range r.poolsOn(dir) {
		if measured.TrashBytes > 0 && p.reclaiming.CompareAndSwap(false, true) {
			pools = append(pools, p)
		}
	}
	go func() {
		for _, p := range pools {
			err := p.pool.FreeTrash(int64(available))
			if failedBefore := p.reclaimFailed.Swap(err != nil); err != nil && !failedBefore {
				r.log.Warn("cannot free the space of deleted volumes", "err", err)
			}
			p.reclaiming.Store(false)
		}
	}()
}

// poolsOn yields the pools on the file system of dir, with their measurements.
func (r *Reservations) poolsOn(dir string) iter.Seq2[*reservation, images.Reservation] {
	return func(yield func(*reservation, images.Reservation) bool) {
		var st syscall.Stat_t
		if syscall.Stat(dir, &st) != nil {
			return
		}
		for _, p := range r.pools {
			if measured := p.current(); measured.Device == st.Dev && !yield(p, measured) {
				return
			}
		}
	}
}

// reservation is the last measurement of one pool.
type reservation struct {
	pool                      *images.Pool
	reclaiming, reclaimFailed atomic.Bool

	mu                   sync.Mutex
	measurementStartedAt time.Time     // when the last measurement began
	measurementDone      chan struct{} // closed when the measurement finishes; nil if none is running
	measured             images.Reservation
}

func (r *reservation) current() images.Reservation {
	r.mu.Lock()
	if r.measurementDone == nil && time.Since(r.measurementStartedAt) >= measurementCacheTTL {
		r.measurementStartedAt, r.measurementDone = time.Now(), make(chan struct{})
		go r.measureReservedBytes()
	}
	running, wait := r.measurementDone, measurementWaitTimeout-time.Since(r.measurementStartedAt)
	r.mu.Unlock()
	if running != nil {
		select {
		case <-running:
		case <-time.After(wait):
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.measured
}

func (r *reservation) measureReservedBytes() {
	measured, err := r.pool.Reserved()
	r.mu.Lock()
	defer r.mu.Unlock()
	if err == nil { // the pool reports its own errors
		r.measured = measured
	}
	close(r.measurementDone)
	r.measurementDone = nil
}
