package pools

import (
	"sync"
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
type Reservations struct{ pools []*reservation }

// NewReservations returns the reservations of these pools. It reads no disk yet.
func NewReservations(all map[string]disks.Backend) *Reservations {
	r := &Reservations{}
	for _, b := range all {
		if p, ok := b.(*images.Pool); ok {
			r.pools = append(r.pools, &reservation{pool: p})
		}
	}
	return r
}

// On returns the bytes that are reserved on the file system of dir. The figure may be a few seconds old.
func (r *Reservations) On(dir string) (bytes uint64) {
	var st syscall.Stat_t
	if syscall.Stat(dir, &st) != nil {
		return 0
	}
	for _, p := range r.pools {
		if device, n := p.deviceAndReservedBytes(); device == st.Dev {
			bytes += uint64(n)
		}
	}
	return bytes
}

// reservation is the last measurement of one pool.
type reservation struct {
	pool *images.Pool

	mu                   sync.Mutex
	measurementStartedAt time.Time     // when the last measurement began
	measurementDone      chan struct{} // closed when the measurement finishes; nil if none is running
	device               uint64
	reservedBytes        int64
}

func (r *reservation) deviceAndReservedBytes() (device uint64, bytes int64) {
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
	return r.device, r.reservedBytes
}

func (r *reservation) measureReservedBytes() {
	device, bytes, err := r.pool.Reserved()
	r.mu.Lock()
	defer r.mu.Unlock()
	if err == nil { // the pool reports its own errors
		r.device, r.reservedBytes = device, bytes
	}
	close(r.measurementDone)
	r.measurementDone = nil
}
