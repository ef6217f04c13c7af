//go:build system

package scale

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	report "github.com/tripod-cluster/tripod/test/bench/scalereport"
)

// counters are totals over all peers, from their metrics and the store.
type counters struct {
	requests, writes, allocatedKiB float64
	collections, assistSeconds     float64
	// These describe the last garbage collection, and are those of the peer with the largest value.
	liveMiB, gcPercent float64

	elapsed time.Duration // set by countDuring
}

// addPeer adds a page of metrics.
func (n *counters) addPeer(page string) (err error) {
	sums := map[string]float64{}
	for line := range strings.Lines(page) {
		if !strings.HasPrefix(line, "go_") && !isCountedRequest(line) {
			continue
		}
		value, err := strconv.ParseFloat(strings.TrimSpace(line[strings.LastIndexByte(line, ' ')+1:]), 64)
		if err != nil {
			return err
		}
		sums[line[:strings.IndexAny(line, "{ ")]] += value
	}
	get := func(name string) float64 {
		value, ok := sums[name]
		if !ok {
			err = fmt.Errorf("the peer has no metric %s", name)
		}
		return value
	}
	n.requests += get("apiserver_request_total")
	n.allocatedKiB += get("go_gc_heap_allocs_bytes_total") / (1 << 10)
	n.collections += get("go_gc_cycles_total_gc_cycles_total")
	n.assistSeconds += get("go_cpu_classes_gc_mark_assist_cpu_seconds_total")
	n.liveMiB = max(n.liveMiB, (get("go_gc_heap_live_bytes")+get("go_gc_scan_stack_bytes"))/(1<<20))
	n.gcPercent = max(n.gcPercent, get("go_gc_gogc_percent"))
	return err
}

// isCountedRequest omits watches, which end at random times, and the requests of readPeriodically.
func isCountedRequest(line string) bool {
	has := func(label string) bool { return strings.Contains(line, label) }
	return strings.HasPrefix(line, "apiserver_request_total{") && !has(`verb="WATCH"`) && (!has(`verb="GET"`) || !has(`resource="nodes"`))
}

// hasCounters is false for upstream, whose API server is only one of four processes.
func (c *cluster) hasCounters() bool { return c.side != report.Upstream }

func (c *cluster) readCounters(ctx context.Context) (n counters, err error) {
	if !c.hasCounters() {
		return n, nil
	}
	err = retry(ctx, func(ctx context.Context) error {
		status, err := storeStatus(ctx, c.store())
		if err != nil {
			return err
		}
		n = counters{writes: float64(status.Header.Revision)}
		for host := range c.plane.Peers() {
			page, err := c.plane.API(host).Get(ctx, "/metrics")
			if err == nil {
				err = n.addPeer(string(page))
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
	return n, err
}

// countDuring returns the increase of the totals while f ran, and the state of the heap at its end.
func (c *cluster) countDuring(ctx context.Context, f func() error) (counters, error) {
	// A page of metrics itself allocates megabytes. Two readings in a row show how many.
	first, err := c.readCounters(ctx)
	if err != nil {
		return counters{}, err
	}
	began := time.Now()
	before, err := c.readCounters(ctx)
	if err == nil {
		err = f()
	}
	if err != nil {
		return counters{}, err
	}
	elapsed := time.Since(began)
	n, err := c.readCounters(ctx)
	n.elapsed = elapsed
	n.requests -= before.requests
	n.writes -= before.writes
	n.allocatedKiB -= before.allocatedKiB + (before.allocatedKiB - first.allocatedKiB)
	n.collections -= before.collections
	n.assistSeconds -= before.assistSeconds
	return n, err
}

func (c *cluster) recordCounter(m report.Metric, value float64) {
	if c.hasCounters() {
		c.record(m, value)
	}
}

func (c *cluster) recordIdleCounters() {
	c.recordCounter(report.IdleAllocation, c.idle.allocatedKiB/c.idle.elapsed.Seconds())
	c.recordCounter(report.IdleCollections, c.idle.collections)
	c.recordCounter(report.GCPercent, c.idle.gcPercent)
	c.recordCounter(report.LiveHeap, c.idle.liveMiB)
	c.recordCounter(report.LiveHeapByPods, c.idle.liveMiB*1024/float64(c.run.Pods))
}

// recordPodCounters records what each of the pods has added to the idle load.
func (c *cluster) recordPodCounters(n counters, pods int) {
	if c.idle.elapsed == 0 { // The part idle has stalled.
		return
	}
	perPod := func(total, idle float64) float64 {
		return (total - idle*n.elapsed.Seconds()/c.idle.elapsed.Seconds()) / float64(pods)
	}
	c.recordCounter(report.PodRequests, perPod(n.requests, c.idle.requests))
	c.recordCounter(report.PodWrites, perPod(n.writes, c.idle.writes))
	c.recordCounter(report.PodAllocation, perPod(n.allocatedKiB, c.idle.allocatedKiB))
	c.recordCounter(report.PodCollections, n.collections)
}
