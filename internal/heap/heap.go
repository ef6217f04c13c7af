// Package heap bounds the garbage of a process that keeps much in memory.
//
// Go lets a heap grow to twice what lives before it collects. For a store of a
// gigabyte that is a gigabyte of nothing, and on a virtual machine each page of it
// is one more that the host must find. Most of such a store are values without
// pointers, which cost a collection next to nothing, so that it may run more often.
// What has pointers (the objects in the caches of an API) has to be looked through,
// and bounds how often.
package heap

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
)

const (
	// share of what lives that may be garbage, in a large heap; in percent.
	share = 10
	// floor is the garbage that is always allowed, up to as much as what lives.
	floor = 128 << 20
)

// Percent returns the GC percent for a heap of which live bytes live and scan bytes
// are looked through by each collection: garbage is bounded by a tenth of what lives,
// by 128 MiB, or by scan, whichever is most, and never by more than what lives. So a
// byte that is allocated costs no more than Go's own bound makes it cost at worst.
func Percent(live, scan uint64) int {
	if live <= floor {
		return 100
	}
	return int(min(100, max(share, floor*100/live, scan*100/live)))
}

// Bound follows the size of the heap, for the life of the process. It leaves a process alone whose
// environment sets GOGC.
func Bound() {
	if os.Getenv("GOGC") != "" {
		return
	}
	follow(&bound{percent: 100})
}

type bound struct {
	percent int
	_       [16]byte // objects below that share their memory with others, and may outlive them
}

// follow has the end of each collection adjust the next.
func follow(b *bound) {
	runtime.SetFinalizer(b, func(b *bound) {
		sizes := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/heap:bytes"}}
		metrics.Read(sizes)
		if p := Percent(sizes[0].Value.Uint64(), sizes[1].Value.Uint64()); p != b.percent {
			debug.SetGCPercent(p)
			b.percent = p
		}
		follow(b)
	})
}
