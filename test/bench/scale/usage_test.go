//go:build system

package scale

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"runtime/pprof"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tripod-cluster/tripod/test/bench/figure"
	"github.com/tripod-cluster/tripod/test/bench/load"
	report "github.com/tripod-cluster/tripod/test/bench/scalereport"
	"github.com/tripod-cluster/tripod/test/harness/hollow"
	"github.com/tripod-cluster/tripod/test/harness/plane"
)

// usage is the resource use of the running peers. Memory is that of the largest one.
type usage struct {
	cpuByHost            [3]time.Duration
	totalCPU             time.Duration
	ownCPU               time.Duration // of the benchmark and its hollow nodes
	residentMiB, peakMiB float64
	largestHost          int
	elapsed              time.Duration // set by usageDuring
}

func (c *cluster) usage() (u usage, err error) {
	for host := range c.plane.Peers() {
		if host == c.killed {
			continue
		}
		h, err := c.plane.Usage(host)
		if err != nil {
			return u, err
		}
		u.cpuByHost[host], u.totalCPU = h.CPU, u.totalCPU+h.CPU
		if h.ResidentMiB > u.residentMiB {
			u.largestHost = host
		}
		u.residentMiB, u.peakMiB = max(u.residentMiB, h.ResidentMiB), max(u.peakMiB, h.PeakMiB)
	}
	u.ownCPU, err = load.CPU(os.Getpid())
	return u, err
}

// usageDuring returns the CPU time used while f ran, and the memory at its end.
func (c *cluster) usageDuring(f func() error) (usage, error) {
	began := time.Now()
	before, err := c.usage()
	if err == nil {
		err = f()
	}
	if err != nil {
		return usage{}, err
	}
	u, err := c.usage()
	u.elapsed, u.totalCPU, u.ownCPU = time.Since(began), u.totalCPU-before.totalCPU, u.ownCPU-before.ownCPU
	for host := range u.cpuByHost {
		u.cpuByHost[host] -= before.cpuByHost[host]
	}
	return u, err
}

// wait does nothing for a while, which is not a stall.
func (c *cluster) wait(ctx context.Context, d time.Duration) (usage, error) {
	return c.usageDuring(func() error {
		for end := time.Now().Add(d); time.Now().Before(end) && sleep(ctx, min(time.Until(end), time.Second/2)) == nil; {
			c.progress.Add(1)
		}
		return ctx.Err()
	})
}

func (u usage) cpus(used time.Duration) float64 { return used.Seconds() / u.elapsed.Seconds() }

// machineLoad is the share of all CPUs that the peers and the benchmark used.
func (u usage) machineLoad() float64 { return u.cpus(u.totalCPU+u.ownCPU) / float64(runtime.NumCPU()) }

// settle waits, for at most one window, until the CPUs are not saturated and the load has stopped falling.
func (c *cluster) settle(ctx context.Context) error {
	const samples = 20
	previous := 0.0
	for i := range samples {
		u, err := c.wait(ctx, c.window/samples)
		if err != nil || i > 0 && u.machineLoad() < 0.9 && u.cpus(u.totalCPU) > previous-0.05 {
			return err
		}
		previous = u.cpus(u.totalCPU)
	}
	return nil
}

// awaitSpareCPU waits, for at most the stall timeout, until the machine has not been saturated for half a window. After a
// restart, the controllers of a large cluster take minutes to read and check every object, which is not idle load.
func (c *cluster) awaitSpareCPU(ctx context.Context) error {
	for end := time.Now().Add(c.stallTimeout); time.Now().Before(end); {
		if u, err := c.wait(ctx, c.window/2); err != nil || 100*u.machineLoad() <= report.SaturatedPercent {
			return err
		}
	}
	return nil
}

// cpuWindow returns the duration of the two measurements whose difference is the CPU time of pods. One garbage collection
// of a large heap costs as much as hundreds of pods, so both must span the two minutes after which Go forces one. The
// cluster with a million pods needs that collection to report its live heap.
func (c *cluster) cpuWindow() time.Duration {
	if c.run.Nodes >= upstreamNodes && c.side != report.Cost && (slices.Contains(c.parts, "pods") || c.plane.Peers() == 1) && !c.run.Saturated() {
		return 6 * c.window
	}
	return c.window
}

// idleUsage waits for cpuWindow, or only for one window if the machine turns out to be saturated.
func (c *cluster) idleUsage(ctx context.Context) (usage, error) {
	return c.usageDuring(func() error {
		first, err := c.wait(ctx, c.window)
		if err == nil && 100*first.machineLoad() <= report.SaturatedPercent {
			_, err = c.wait(ctx, c.cpuWindow()-c.window)
		}
		return err
	})
}

// recordMemory records the resident memory and its two parts.
func (c *cluster) recordMemory(u usage, resident, anonymous, file report.Metric) error {
	anonymousMiB, err := c.plane.AnonymousMiB(u.largestHost)
	if err != nil {
		return err
	}
	c.record(resident, u.residentMiB)
	c.record(anonymous, anonymousMiB)
	c.record(file, u.residentMiB-anonymousMiB)
	return nil
}

// measureEmpty measures the memory one window after the start. The runs of all sizes include the result.
func (c *cluster) measureEmpty() {
	c.empty = map[string]float64{}
	c.run = &report.Run{Side: c.side, Values: c.empty}
	u, err := c.wait(c.ctx, c.window)
	if err == nil {
		err = c.recordMemory(u, report.EmptyMemory, report.EmptyAnonymousMemory, report.EmptyFileMemory)
	}
	if err != nil {
		c.t.Fatal(err)
	}
	if c.side == report.Cost {
		c.record(report.EmptyLiveHeap, c.collectGarbage())
	}
}

func (c *cluster) measureIdle(ctx context.Context) error {
	err := c.settle(ctx)
	if err != nil {
		return err
	}
	var u usage
	requests := 0
	var byKind map[string]*hollow.Calls
	c.idle, err = c.countDuring(ctx, func() (err error) {
		byKind = c.nodes.During(func() { u, err = c.idleUsage(ctx) })
		return err
	})
	for kind, calls := range byKind {
		requests += len(calls.Latencies)
		c.logf("idle: %s: %d requests, %d failed", kind, len(calls.Latencies), calls.Failures)
	}
	if err != nil {
		return err
	}
	var busiest, disk float64
	for host := range c.plane.Peers() {
		busiest, disk = max(busiest, u.cpus(u.cpuByHost[host])), max(disk, c.plane.StoreDiskMiB(host))
	}
	c.record(report.IdleCPU, u.cpus(u.totalCPU))
	c.record(report.IdleCPUOfPeer, busiest)
	c.record(report.IdleCPUOfNodes, u.cpus(u.ownCPU))
	c.record(report.IdleMachineLoad, 100*u.machineLoad())
	c.record(report.IdleRequests, float64(requests)/u.elapsed.Seconds())
	c.recordIdleCounters()
	if err := c.recordMemory(u, report.Memory, report.AnonymousMemory, report.FileMemory); err != nil {
		return err
	}
	c.record(report.Disk, disk)
	status, err := storeStatus(ctx, c.store())
	if err == nil {
		c.record(report.StoreSize, float64(status.DbSizeInUse)/(1<<20))
	}
	return err
}

// recordCPUAboveIdle records the CPU time of each of n operations. If the idle load alone nearly fills the machine, the
// operations only displace it, and their cost is unknown.
func (c *cluster) recordCPUAboveIdle(m report.Metric, u usage, n int) {
	idle, known := c.run.Values[report.IdleCPU.Key]
	cost := (figure.Milliseconds(u.totalCPU) - idle*figure.Milliseconds(u.elapsed)) / float64(n)
	if !known || cost <= 0 || c.run.Saturated() {
		c.logf("%s: cannot be separated from the idle load", m.Title)
		return
	}
	c.record(m, cost)
}

// startProfiles writes consecutive CPU profiles of each API server process while a part runs, and a heap profile at its
// end. A peer that is down or overloaded may leave gaps. If the part has stalled, stop also saves the goroutines and one more
// CPU profile, and waits longer for them. It also profiles the benchmark itself.
func (c *cluster) startProfiles(part string) (stop func(stalled bool)) {
	if profileDir == "" {
		return func(bool) {}
	}
	if err := os.MkdirAll(profileDir, 0o755); err != nil {
		c.t.Fatal(err)
	}
	if c.run.QuietNodes {
		part = "quiet-" + part
	}
	prefix := filepath.Join(profileDir, fmt.Sprintf("%s-%d-%s", c.side, c.run.Nodes, part))
	var ownProfile bytes.Buffer
	if err := pprof.StartCPUProfile(&ownProfile); err != nil {
		c.t.Fatal(err)
	}
	running, cancel := context.WithCancel(c.t.Context())
	save := func(process *plane.Process, timeout time.Duration, page, file string) error {
		ctx, cancel := context.WithTimeout(c.t.Context(), timeout) // c.ctx ends if the machine runs short of memory.
		defer cancel()
		profile, err := process.Get(ctx, "/debug/pprof/"+page)
		if err != nil {
			return err
		}
		return os.WriteFile(file, profile, 0o644)
	}
	var hasStalled atomic.Bool
	var wg sync.WaitGroup
	for host := range c.plane.Peers() {
		process, prefix := c.plane.API(host), fmt.Sprintf("%s-peer%d", prefix, host+1)
		wg.Go(func() {
			for i := 0; running.Err() == nil; i++ {
				if save(process, 20*time.Second, "profile?seconds=3", fmt.Sprintf("%s-%03d.cpu", prefix, i)) != nil {
					time.Sleep(time.Second / 2)
				}
			}
			if hasStalled.Load() {
				if err := errors.Join(save(process, 2*time.Minute, "goroutine?debug=1", prefix+"-stall-goroutines.txt"),
					save(process, 2*time.Minute, "profile?seconds=10", prefix+"-stall.cpu")); err != nil {
					c.logf("a profile of the stall is missing: %v", err)
				}
			}
			if err := save(process, 20*time.Second, "heap", prefix+".heap"); err != nil {
				c.logf("no heap profile: %v", err)
			}
		})
	}
	return func(stalled bool) {
		hasStalled.Store(stalled)
		cancel()
		pprof.StopCPUProfile()
		if err := os.WriteFile(prefix+"-benchmark.prof", ownProfile.Bytes(), 0o644); err != nil {
			c.t.Error(err)
		}
		wg.Wait()
	}
}
