// Package startupgc postpones the first garbage collection of a program that imports it.
//
// Package initialization in controld allocates about 16 MiB. With Go's first goal of 4 MiB, that takes five collections,
// which free little and cost a third of a short command's CPU time.
//
// The package must import only small standard packages, so that Go initializes it early. It does nothing if the
// environment sets GOGC.
package startupgc

import (
	"os"
	"runtime"
	"runtime/debug"
	"sync"
)

// startupPercent gives a first goal of 40 MiB, because Go scales its minimum heap size by the GC percent.
const startupPercent = 1000

var restore = func() {}

func init() {
	if os.Getenv("GOGC") != "" {
		return
	}
	previous := debug.SetGCPercent(startupPercent)
	restore = sync.OnceFunc(func() { debug.SetGCPercent(previous) })
	// An object with a pointer is never batched with others, so the first collection frees it.
	runtime.AddCleanup(new(*byte), func(struct{}) { End() }, struct{}{})
}

// End restores Go's default GC percent, which otherwise happens after the first collection. A program must call End before
// it sets the percent itself.
func End() { restore() }
