// Package load drives ours and a peer with the same clients, in turn, so that what else the machine does meets both, and
// puts what they gave side by side as figures. Processor time and memory of the servers come from the kernel.
package load

import (
	"os"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/test/bench/figure"
)

// Limits end a round: after a time, or after a number of operations, whichever comes first. One of them may be zero.
type Limits struct {
	Time time.Duration
	Ops  int
}

// Result is what one round gave.
type Result struct {
	Ops      int
	Took     time.Duration
	P50, P99 time.Duration // of an operation
	CPU      time.Duration // of all servers
}

// PerSecond is the throughput.
func (r Result) PerSecond() float64 { return float64(r.Ops) / r.Took.Seconds() }

// CPUPerOp is the servers' processor time for an operation, in µs.
func (r Result) CPUPerOp() float64 {
	return float64(r.CPU) / float64(time.Microsecond) / float64(max(r.Ops, 1))
}

// Drive has clients call do, each again as soon as it returned, until the limits are reached. Without a number of
// operations, what the first tenth of the time gave is not counted. cpu is the processor time that the servers have taken
// so far. do is told which client it is, from 0, and the number of the call, from 1; the test fails with its first error.
func Drive(t testing.TB, clients int, limits Limits, cpu func() time.Duration, do func(client int, n int64) error) Result {
	t.Helper()
	var (
		all   = make([][]time.Duration, clients)
		errs  = make([]error, clients)
		calls atomic.Int64
		hot   atomic.Bool
		stop  atomic.Bool
		wg    sync.WaitGroup
	)
	spent := cpu()
	hot.Store(limits.Ops > 0)
	began := time.Now()
	for i := range clients {
		wg.Go(func() {
			for !stop.Load() {
				n := calls.Add(1)
				if limits.Ops > 0 && n > int64(limits.Ops) {
					return
				}
				began := time.Now()
				if errs[i] = do(i, n); errs[i] != nil {
					return
				}
				if hot.Load() {
					all[i] = append(all[i], time.Since(began))
				}
			}
		})
	}
	if limits.Ops > 0 {
		if limits.Time > 0 {
			defer time.AfterFunc(limits.Time, func() { stop.Store(true) }).Stop()
		}
		wg.Wait()
	} else {
		time.Sleep(limits.Time / 10)
		began, spent = time.Now(), cpu()
		hot.Store(true)
		time.Sleep(limits.Time)
		stop.Store(true)
		hot.Store(false)
	}
	r := Result{Took: time.Since(began), CPU: cpu() - spent}
	wg.Wait()
	var flat []time.Duration
	for i := range all {
		if errs[i] != nil {
			t.Fatalf("client %d of %d: %v", i+1, clients, errs[i])
		}
		flat = append(flat, all[i]...)
	}
	r.Ops = len(flat)
	if r.Ops > 0 {
		r.P50, r.P99 = figure.Quantile(flat, 0.5), figure.Quantile(flat, 0.99)
	}
	return r
}

// InTurn runs rounds of ours and of the peer, one after the other.
func InTurn[T any](rounds int, ours, peer func() T) (a, b []T) {
	for range rounds {
		a = append(a, ours())
		b = append(b, peer())
	}
	return a, b
}

// Median is the median of one quantity of rounds, of which there is at least one.
func Median[T any](rounds []T, quantity func(T) float64) float64 {
	var v []float64
	for _, r := range rounds {
		v = append(v, quantity(r))
	}
	slices.Sort(v)
	if n := len(v); n%2 == 0 {
		return (v[n/2-1] + v[n/2]) / 2
	}
	return v[len(v)/2]
}

// Compared gives the figures of rounds of one load, which name says.
func Compared(name string, ours, peer []Result) []figure.Figure {
	more := func(what, unit string, f func(Result) float64) figure.Figure {
		return figure.More(name+what, unit, Median(ours, f), Median(peer, f))
	}
	less := func(what, unit string, f func(Result) float64) figure.Figure {
		return figure.Less(name+what, unit, Median(ours, f), Median(peer, f))
	}
	return []figure.Figure{
		more(", throughput", "/s", Result.PerSecond),
		less(", p50", "ms", func(r Result) float64 { return figure.Milliseconds(r.P50) }),
		less(", p99", "ms", func(r Result) float64 { return figure.Milliseconds(r.P99) }),
		less(", processor time an operation", "µs", Result.CPUPerOp),
	}
}

// Number is the size that a variable of the environment asks for, or else byDefault. What is no number above 0 fails the test.
func Number(t testing.TB, env string, byDefault int) int {
	t.Helper()
	v := os.Getenv(env)
	if v == "" {
		return byDefault
	}
	n, err := strconv.Atoi(v)
	if err != nil || n < 1 {
		t.Fatalf("%s=%s is not a number above 0", env, v)
	}
	return n
}
