package heap

import (
	"runtime"
	"runtime/debug"
	"testing"
)

func TestPercent(t *testing.T) {
	for _, c := range []struct {
		live, scan uint64
		want       int
	}{
		{0, 0, 100}, {10 << 20, 0, 100}, {128 << 20, 0, 100}, {256 << 20, 0, 50}, {512 << 20, 0, 25}, {8 << 30, 0, 10},
		{1 << 30, 512 << 20, 50}, {1 << 30, 1 << 30, 100}, {1 << 30, 2 << 30, 100},
	} {
		if got := Percent(c.live, c.scan); got != c.want {
			t.Errorf("%d MiB, %d of them looked through: %d, want %d", c.live>>20, c.scan>>20, got, c.want)
		}
	}
}

// The percent follows the heap up and down.
func TestBound(t *testing.T) {
	t.Setenv("GOGC", "")
	before := debug.SetGCPercent(100)
	defer debug.SetGCPercent(before)
	Bound()
	percent := func() int {
		p := debug.SetGCPercent(100)
		debug.SetGCPercent(p)
		return p
	}
	until := func(what string, ok func(int) bool) {
		t.Helper()
		for range 1000 { // a finalizer runs some time after its collection
			runtime.GC()
			if ok(percent()) {
				return
			}
		}
		t.Fatalf("%s: %d", what, percent())
	}
	large := make([]byte, 300<<20)
	until("with 300 MiB", func(p int) bool { return p < 50 })
	runtime.KeepAlive(large)
	until("with nothing", func(p int) bool { return p == 100 })
}
