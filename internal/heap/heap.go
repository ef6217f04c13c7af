// Package heap bounds the garbage of a process with a large heap.
//
// By default, Go lets the heap grow to twice its live size before it collects. This package lowers the GC percent as far
// as that is cheap: a process that allocates little keeps little garbage, and a busy one gets more room. It sets no
// memory limit, because Go collects continuously when the live heap approaches one.
package heap

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync/atomic"
	"time"
)

const (
	// A heap may always hold minGarbage bytes or minPercent of its live size as garbage, even if memory is short.
	minGarbage = 128 << 20
	minPercent = 10
	// targetCPUs is how much the collector may use in order to save memory.
	targetCPUs = 0.2
)

// cycle describes the time between the ends of two collections. Sizes are in bytes.
type cycle struct {
	live      float64 // includes the goroutines' stacks, because Go applies the percentage to them too
	scannable float64 // the part of the heap with pointers, which determines the cost of a collection
	allocated float64
	gcCPUs    float64 // the mean number of CPUs that the collector used
}

// nextPercent returns the GC percent after a cycle. limit is the result of heapLimit.
func nextPercent(c cycle, limit float64) int {
	if c.live <= minGarbage {
		return 100
	}
	// The collector's CPU use is inversely proportional to the bytes allocated between collections.
	garbage := c.allocated * c.gcCPUs / targetCPUs
	// With as much garbage as scannable heap, an allocation costs no more than it can under Go's default.
	garbage = min(garbage, c.scannable)
	if limit > 0 {
		garbage = min(garbage, limit-c.live)
	}
	return int(min(100, max(minPercent, 100*max(garbage, minGarbage)/c.live)))
}

// Bound adjusts the GC percent after each collection, for the life of the process. It does nothing if the environment
// sets GOGC.
func Bound() {
	if os.Getenv("GOGC") == "" {
		runtime.SetFinalizer(&tuner{percent: 100}, (*tuner).afterCollection)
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
	return int(max(0, 100*(min(e.bytes, limit)-live)/max(live, minGarbage)))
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
	percent int
	// These are the runtime's totals at the previous collection.
	allocated, gcSeconds, availableSeconds float64
}

func (t *tuner) afterCollection() {
	defer runtime.SetFinalizer(t, (*tuner).afterCollection)
	samples := []metrics.Sample{
		{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/heap:bytes"}, {Name: "/gc/heap/allocs:bytes"},
		{Name: "/cpu/classes/gc/total:cpu-seconds"}, {Name: "/cpu/classes/total:cpu-seconds"}, {Name: "/gc/scan/stack:bytes"},
	}
	metrics.Read(samples)
	allocated, gcSeconds, availableSeconds := float64(samples[2].Value.Uint64()), samples[3].Value.Float64(), samples[4].Value.Float64()
	elapsed := (availableSeconds - t.availableSeconds) / float64(runtime.GOMAXPROCS(0))
	if elapsed <= 0 {
		return
	}
	stacks := float64(samples[5].Value.Uint64())
	live, limit := float64(samples[0].Value.Uint64())+stacks, heapLimit(MemoryCapacity())
	percent := nextPercent(cycle{
		live: live, scannable: float64(samples[1].Value.Uint64()) + stacks,
		allocated: allocated - t.allocated, gcCPUs: (gcSeconds - t.gcSeconds) / elapsed,
	}, limit)
	percent = max(percent, growth.Load().percent(live, limit, time.Now()))
	if percent != t.percent {
		debug.SetGCPercent(percent)
	}
	t.percent, t.allocated, t.gcSeconds, t.availableSeconds = percent, allocated, gcSeconds, availableSeconds
}
