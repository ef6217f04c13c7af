package heap

import "sync/atomic"

const (
	// A burst lasts while the process allocates busyBytes in a pollInterval, and ends after burstEndPolls without that.
	busyBytes     = 4 << 20
	burstEndPolls = 3
	// During a burst, a heap may hold maxBurstGarbage bytes of garbage, but at most burstShare of the memory. On a host
	// with 1 GiB, that is no more than minGarbage.
	maxBurstGarbage = 256 << 20
	burstShare      = 1.0 / 16
)

// burst tracks a period of fast allocation, in which the collections of a small heap would take a quarter of the CPU time.
type burst struct {
	// bytes is what the burst has allocated so far, or 0 if there is none.
	bytes atomic.Uint64
	// raisedAllowance says that the heap was allowed more garbage than it may keep after the burst.
	raisedAllowance atomic.Bool
	quietPolls      int
}

var currentBurst burst

// record takes the bytes that were allocated since its last call. It reports whether a burst has ended and left garbage
// that must be returned to the kernel. Only one goroutine may call it.
func (b *burst) record(allocated uint64) (mustRelease bool) {
	if allocated >= busyBytes {
		b.bytes.Add(allocated)
		b.quietPolls = 0
		return false
	}
	if b.quietPolls++; b.quietPolls < burstEndPolls {
		return false
	}
	b.bytes.Store(0)
	return b.raisedAllowance.Swap(false)
}

// burstPercent returns the GC percent for a burst. The allowance grows with the burst, because a short one would not make
// up for the page faults and the collection at its end. limit is the result of heapLimit.
func (s size) burstPercent(burstBytes, capacity uint64, limit float64) int {
	garbage := min(float64(burstBytes), maxBurstGarbage, float64(capacity)*burstShare, limit-s.live)
	if garbage <= 0 {
		return 0
	}
	return int(min(maxPercent, 100*garbage/s.live))
}
