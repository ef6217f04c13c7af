// Package testalloc lets tests check that a parser refuses input with bounded memory.
package testalloc

import (
	"runtime"
	"strings"
	"testing"
)

// allowanceFactor multiplies every bound.
var allowanceFactor uint64 = 1

// Allowance returns the bound to use in this build for code that may allocate the given number of bytes.
func Allowance(bytes uint64) uint64 { return bytes * allowanceFactor }

// Bytes returns how much the whole process allocates while run runs, including memory that is freed again.
func Bytes(run func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	run()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

// WantRefusal fails the test unless parse returns an error that contains want, and allocates at most maxMiB in total.
// The total includes memory that was freed again, and covers the whole process, so the test must not be parallel.
func WantRefusal(t testing.TB, want string, maxMiB uint64, parse func() error) {
	t.Helper()
	var err error
	allocated := Bytes(func() { err = parse() })
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got error %.300v, want one with %q", err, want)
	}
	t.Logf("allocated %d KiB", allocated>>10)
	if maxMiB *= allowanceFactor; allocated > maxMiB<<20 {
		t.Errorf("got %d KiB of allocations, want at most %d MiB", allocated>>10, maxMiB)
	}
}
