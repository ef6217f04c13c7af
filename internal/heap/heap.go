// Package heap bounds the garbage of a process with a large heap.
//
// By default, Go lets the heap grow to twice its live size before it collects. The cost of a collection depends only on
// the part of the heap with pointers, so this package allows as much garbage as that part, and half as much for what
// exceeds 2 GiB. That allowance does not depend on the load, because a burst can begin at any time. A small heap gets more
// during a burst, and returns it afterwards.
// There is no memory limit, because Go collects continuously when the live heap approaches one.
package heap

import (
	"math"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync/atomic"
	"time"
)

const (
	// Even if memory is short, a heap may hold minGarbage bytes of garbage, as much as its live size up to smallHeap, and
	// minPercent of its live size.
	minGarbage = 64 << 20
	smallHeap  = 128 << 20
	minPercent = 10
	// maxPercent limits a tiny heap, because Go also scales its minimum heap size by the percentage.
	maxPercent = 400
	// largeHeap is the scannable size above which the allowance grows half as fast.
	largeHeap = 2 << 30
	// runway is the room for allocations during a collection, as a share of the allowance. After a quiet period, Go
	// leaves only 5% of the allowance. If a burst exhausts that, every allocating goroutine must help to finish the marking.
	runway = 1.0 / 3
)

// size describes the heap after a collection, in bytes. Both fields include the stacks, as Go's percentage does.
type size struct{ live, scannable float64 }

func (s size) floor() float64 { return max(minGarbage, min(s.live, smallHeap), s.live*minPercent/100) }

func (s size) allowance() float64 { return min(s.scannable, (s.scannable+largeHeap)/2) }

// garbage returns the number of allocated bytes at which the next collection starts.
func (s size) garbage() float64 { return max(s.floor(), s.allowance()) }

// percent returns the GC percent at which the next collection must end. limit is the result of heapLimit.
func (s size) percent(limit float64) int {
	room := s.allowance() * (1 + runway)
	if limit > 0 {
		room = min(room, limit-s.live)
	}
	return int(min(maxPercent, math.Round(100*max(room, s.floor())/s.live)))
}

// Bound adjusts the GC percent after each collection, for the life of the process, and returns a small heap's garbage to
// the kernel when the process is idle. It does nothing if the environment sets GOGC.
func Bound() {
	if os.Getenv("GOGC") == "" {
		runtime.SetFinalizer(&tuner{percent: 100}, (*tuner).afterCollection)
		go triggerCollections()
	}
}

// growth is the heap size that ExpectGrowth has announced, or nil.
var growth atomic.Pointer[expectedHeap]

type expectedHeap struct {
	bytes float64
	until time.Time
}

// ExpectGrowth announces that the live heap is about to grow by at least the given number of bytes. Collections on the
// way there would free little, so Bound skips all but the first. The announcement expires after a minute.
func ExpectGrowth(bytes int64) {
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	growth.Store(&expectedHeap{float64(live[0].Value.Uint64()) + float64(bytes), time.Now().Add(time.Minute)})
}

// percent returns the GC percent at which the next collection ends at the expected size, or 0 if no growth is left.
func (e *expectedHeap) percent(live, limit float64, now time.Time) int {
	if e == nil || now.After(e.until) {
		return 0
	}
	return int(max(0, 100*(min(e.bytes, limit)-live)/max(live, smallHeap)))
}

// heapLimit returns how many bytes the heap objects and the used parts of the stacks may take, or 0 if capacity is 0. That is
// three quarters of capacity, less the unused parts of the stacks, fragmentation and the runtime's metadata. With thousands
// of nodes, those take gigabytes.
func heapLimit(capacity uint64) float64 {
	if capacity == 0 {
		return 0
	}
	samples := []metrics.Sample{{Name: "/gc/scan/stack:bytes"},
		{Name: "/memory/classes/heap/stacks:bytes"}, {Name: "/memory/classes/heap/unused:bytes"}, {Name: "/memory/classes/metadata/other:bytes"}}
	metrics.Read(samples)
	limit := float64(capacity)*3/4 + float64(samples[0].Value.Uint64())
	for _, s := range samples[1:] {
		limit -= float64(s.Value.Uint64())
	}
	return max(limit, 1)
}

// tuner is unreachable, so its finalizer runs after every collection.
type tuner struct {
	percent  int
	progress progressReader
}

func (t *tuner) afterCollection() {
	defer runtime.SetFinalizer(t, (*tuner).afterCollection)
	samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/heap:bytes"}, {Name: "/gc/scan/stack:bytes"}}
	metrics.Read(samples)
	live, scannable, stacks := samples[0].Value.Uint64(), samples[1].Value.Uint64(), samples[2].Value.Uint64()
	// The scannable size also counts what was allocated since the collection.
	s, limit := size{float64(live + stacks), float64(min(scannable, live) + stacks)}, heapLimit(MemoryCapacity())
	percent, garbage := s.percent(limit), s.garbage()
	if raised := s.burstPercent(currentBurst.bytes.Load(), MemoryCapacity(), limit); raised > percent {
		percent, garbage = raised, s.live*float64(raised)/100
		currentBurst.raisedAllowance.Store(true)
	}
	start := new(t.progress.read())
	start.allocated += uint64(garbage)
	if growing := growth.Load().percent(s.live, limit, time.Now()); growing > percent {
		percent, start = growing, nil
	}
	earlyStart.Store(start)
	if percent != t.percent {
		debug.SetGCPercent(percent)
		t.percent = percent
	}
}
