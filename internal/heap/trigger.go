package heap

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync/atomic"
	"time"
)

const (
	pollInterval = 250 * time.Millisecond
	// A process is idle if it has allocated less than idleBytes in idlePeriod.
	idlePeriod = 5 * time.Second
	idleBytes  = 5 << 20
	// idleGarbage is how much resident memory an idle process with a small heap may keep beyond its live heap.
	idleGarbage = 32 << 20
)

// progress has totals since the start of the process.
type progress struct {
	allocated uint64 // bytes
	pauses    uint64 // increases when a collection starts, and when it ends
}

// progressReader reuses its samples, because a histogram is large.
type progressReader [2]metrics.Sample

func (r *progressReader) read() progress {
	r[0].Name, r[1].Name = "/gc/heap/allocs:bytes", "/sched/pauses/total/gc:seconds"
	metrics.Read(r[:])
	p := progress{allocated: r[0].Value.Uint64()}
	for _, n := range r[1].Value.Float64Histogram().Counts {
		p.pauses += n
	}
	return p
}

// earlyStart is the point at which the next collection should start, or nil to leave that to Go.
var earlyStart atomic.Pointer[progress]

// reached is false once Go has started the collection itself, because runtime.GC would then add a second one.
func (p progress) reached(start *progress) bool {
	return start != nil && p.pauses == start.pauses && p.allocated >= start.allocated
}

// triggerCollections starts the collections that Go would start too late. It never returns.
func triggerCollections() {
	var reader progressReader
	var periodStart, previous progress
	for tick := 1; ; tick++ {
		time.Sleep(pollInterval)
		now := reader.read()
		if mustRelease := currentBurst.record(now.allocated - previous.allocated); mustRelease {
			debug.FreeOSMemory()
		} else if now.reached(earlyStart.Load()) {
			runtime.GC()
		}
		previous = now
		if tick%int(idlePeriod/pollInterval) == 0 {
			if now.allocated-periodStart.allocated < idleBytes {
				releaseGarbage()
			}
			periodStart = now
		}
	}
}

// releaseGarbage returns the garbage of a small heap to the kernel. A large heap costs too much to collect.
func releaseGarbage() {
	samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/objects:bytes"}, {Name: "/memory/classes/heap/free:bytes"}}
	metrics.Read(samples)
	live, resident := samples[0].Value.Uint64(), samples[1].Value.Uint64()+samples[2].Value.Uint64()
	if live <= smallHeap && resident > live+idleGarbage {
		debug.FreeOSMemory()
	}
}
