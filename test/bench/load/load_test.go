package load

import (
	"os"
	"sync/atomic"
	"testing"
	"time"
)

func nothing() time.Duration { return 0 }

func TestDriveEndsAtTheNumberOfOperations(t *testing.T) {
	var calls atomic.Int64
	r := Drive(t, 7, Limits{Ops: 100, Time: time.Hour}, nothing, func(int, int64) error { calls.Add(1); return nil })
	if r.Ops != 100 || calls.Load() != 100 {
		t.Errorf("%d operations counted, %d made; want 100", r.Ops, calls.Load())
	}
}

func TestDriveEndsAtTheTime(t *testing.T) {
	for _, l := range []Limits{{Time: 20 * time.Millisecond}, {Time: 20 * time.Millisecond, Ops: 1 << 40}} {
		r := Drive(t, 2, l, nothing, func(int, int64) error { time.Sleep(time.Millisecond); return nil })
		if r.Ops == 0 || r.Took < l.Time || r.P50 < time.Millisecond || r.P99 < r.P50 {
			t.Errorf("%+v gave %+v", l, r)
		}
	}
}

func TestMedian(t *testing.T) {
	same := func(x float64) float64 { return x }
	if m := Median([]float64{9, 1, 2}, same); m != 2 {
		t.Errorf("median of 9, 1, 2: %v", m)
	}
	if m := Median([]float64{4, 1, 2, 9}, same); m != 3 {
		t.Errorf("median of 4, 1, 2, 9: %v", m)
	}
}

func TestProcess(t *testing.T) {
	before, err := CPU(os.Getpid())
	if err != nil {
		t.Fatal(err)
	}
	for began := time.Now(); ; { // until the clock that the kernel accounts by has moved
		now, err := CPU(os.Getpid())
		if err != nil {
			t.Fatal(err)
		}
		if now > before {
			break
		}
		if time.Since(began) > time.Minute {
			t.Fatal("a minute of work took no processor time")
		}
	}
	if rss, err := Memory(os.Getpid(), "VmRSS"); err != nil || rss < 1 {
		t.Errorf("resident memory %v MiB, %v", rss, err)
	}
	if _, err := Memory(os.Getpid(), "VmNothing"); err == nil {
		t.Error("a quantity that is not there was read")
	}
}
