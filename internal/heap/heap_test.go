package heap

import (
	"os"
	"os/exec"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"testing"
	"testing/fstest"
	"time"
)

func TestSize_GarbageAndPercent(t *testing.T) {
	const mib, gib = 1 << 20, 1 << 30
	for _, c := range []struct {
		name           string
		size           size
		limit, garbage float64
		percent        int
	}{
		{"empty", size{}, 0, 64 * mib, 400},
		{"tiny", size{32 * mib, 16 * mib}, 0, 64 * mib, 200},
		{"small", size{100 * mib, 60 * mib}, 0, 100 * mib, 100},
		{"medium with few pointers", size{256 * mib, mib}, 0, 128 * mib, 50},
		{"large with few pointers", size{10 * gib, mib}, 0, gib, 10},
		{"large", size{4 * gib, 2 * gib}, 64 * gib, 2 * gib, 67},
		{"very large", size{8 * gib, 4 * gib}, 64 * gib, 3 * gib, 50},
		{"short of memory", size{5 * gib, 4 * gib}, 6 * gib, 3 * gib, 20},
		{"out of memory", size{8 * gib, 8 * gib}, 6 * gib, 5 * gib, 10},
	} {
		if garbage, percent := c.size.garbage(), c.size.percent(c.limit); garbage != c.garbage || percent != c.percent {
			t.Errorf("%s: got %.0f bytes and %d%%, want %.0f and %d%%", c.name, garbage, percent, c.garbage, c.percent)
		}
	}
}

func TestSize_BurstPercent(t *testing.T) {
	const mib, gib = 1 << 20, 1 << 30
	small := size{100 * mib, 60 * mib}
	for _, c := range []struct {
		name                 string
		size                 size
		burstBytes, capacity uint64
		limit                float64
		want                 int
	}{
		{"no burst", small, 0, 8 * gib, 6 * gib, 0},
		{"short burst", small, 150 * mib, 8 * gib, 6 * gib, 150},
		{"long burst", small, gib, 8 * gib, 6 * gib, 256},
		{"small host", small, gib, gib, 768 * mib, 64},
		{"short of memory", small, gib, 8 * gib, 120 * mib, 20},
		{"out of memory", small, gib, 8 * gib, 1, 0},
		{"unknown memory", small, gib, 0, 0, 0},
		{"tiny heap", size{mib, mib}, gib, 8 * gib, 6 * gib, maxPercent},
	} {
		if got := c.size.burstPercent(c.burstBytes, c.capacity, c.limit); got != c.want {
			t.Errorf("%s: got %d%%, want %d%%", c.name, got, c.want)
		}
	}
}

func TestBurst_ReleasesOnceAndOnlyARaisedAllowance(t *testing.T) {
	var b burst
	for _, raised := range []bool{false, true} {
		b.record(busyBytes)
		b.record(0) // A short pause does not end the burst.
		b.record(busyBytes)
		if got := b.bytes.Load(); got != 2*busyBytes {
			t.Errorf("got a burst of %d bytes, want %d", got, 2*busyBytes)
		}
		b.raisedAllowance.Store(raised)
		for poll := 1; poll <= 2*burstEndPolls; poll++ {
			if got, want := b.record(busyBytes-1), raised && poll == burstEndPolls; got != want {
				t.Errorf("raised = %t, quiet poll %d: got release = %t, want %t", raised, poll, got, want)
			}
		}
	}
}

var sink []byte

func TestProgress_ReachesAStartOnlyBeforeTheNextCollection(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	var reader progressReader
	start := reader.read()
	start.allocated += 4 << 20
	before := reader.read().reached(&start)
	sink = make([]byte, 4<<20)
	allocated := reader.read().reached(&start)
	sink = nil
	runtime.GC()
	if collected := reader.read().reached(&start); before || !allocated || collected {
		t.Errorf("got %t at first, %t after allocating and %t after a collection, want false, true and false", before, allocated, collected)
	}
}

func TestReleaseGarbage_OnlyIfThereIsEnough(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	debug.FreeOSMemory()
	sink = make([]byte, idleGarbage+(4<<20))
	sink = nil
	for _, want := range []uint64{1, 0} {
		_, before := Live()
		releaseGarbage()
		if _, after := Live(); after-before != want {
			t.Errorf("got %d collections, want %d", after-before, want)
		}
	}
}

func TestExpectedHeap_Percent(t *testing.T) {
	const gib = 1 << 30
	now := time.Now()
	expected := &expectedHeap{5 * gib, now}
	for name, c := range map[string]struct{ got, want int }{
		"growing":         {expected.percent(gib, 64*gib, now), 400},
		"short of memory": {expected.percent(gib, 3*gib, now), 200},
		"unknown memory":  {expected.percent(gib, 0, now), 0},
		"reached":         {expected.percent(6*gib, 64*gib, now), 0},
		"expired":         {expected.percent(gib, 64*gib, now.Add(time.Second)), 0},
	} {
		if c.got != c.want {
			t.Errorf("%s: got %d, want %d", name, c.got, c.want)
		}
	}
}

func TestHeapLimit_ExcludesUnusedStacks(t *testing.T) {
	const capacity, goroutines, minStack = 1 << 40, 10_000, 2 << 10
	for range goroutines {
		go func() { <-t.Context().Done() }()
	}
	if got, want := heapLimit(capacity), float64(capacity*3/4-goroutines*minStack/2); got > want {
		t.Errorf("got %.0f bytes, want at most %.0f", got, want)
	}
	if unknown, exhausted := heapLimit(0), heapLimit(minStack); unknown != 0 || exhausted != 1 {
		t.Errorf("got %v for an unknown capacity and %v for an exhausted one, want 0 and 1", unknown, exhausted)
	}
}

func TestMemoryCapacity_Cgroups(t *testing.T) {
	file := func(text string) *fstest.MapFile { return &fstest.MapFile{Data: []byte(text + "\n")} }
	for cgroup, want := range map[string]uint64{"": 8192, "0::/other": 8192, "0::/a/b": 5000, "5:cpu:/a\n4:memory:/a": 3000} {
		got := memoryCapacity(fstest.MapFS{
			"proc/meminfo":                                 file("MemTotal:       8 kB\nMemFree: 1 kB"),
			"proc/self/cgroup":                             file(cgroup),
			"sys/fs/cgroup/a/b/memory.max":                 file("max"),
			"sys/fs/cgroup/a/memory.max":                   file("5000"),
			"sys/fs/cgroup/memory/a/memory.limit_in_bytes": file("3000"),
		})
		if got != want {
			t.Errorf("cgroup %q: got %d, want %d", cgroup, got, want)
		}
	}
	if MemoryCapacity() == 0 {
		t.Error("got no capacity for this host, want its memory")
	}
}

// The percent follows the heap up and down.
func TestBound(t *testing.T) {
	const inChild = "TRIPOD_TEST_HEAP_CHILD"
	if os.Getenv(inChild) == "" { // Bound controls the collector until the process ends, which would disturb other tests.
		child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		child.Env = append(os.Environ(), inChild+"=1", "GOGC=")
		if output, err := child.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, output)
		}
		return
	}
	Bound()
	percent := func() int {
		sample := []metrics.Sample{{Name: "/gc/gogc:percent"}}
		metrics.Read(sample)
		return int(sample[0].Value.Uint64())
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
	until("with nothing", func(p int) bool { return p == maxPercent })
	ExpectGrowth(700 << 20)
	until("before a growth", func(p int) bool { return p > maxPercent })
	ExpectGrowth(0)
	until("after the growth", func(p int) bool { return p == maxPercent })
}
