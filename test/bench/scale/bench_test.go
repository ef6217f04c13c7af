//go:build system

package scale

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"testing"
	"time"

	report "github.com/tripod-cluster/tripod/test/bench/scalereport"
	"github.com/tripod-cluster/tripod/test/harness/hollow"
	"github.com/tripod-cluster/tripod/test/harness/plane"
)

var (
	outputDir  = os.Getenv("TRIPOD_BENCH")
	profileDir = os.Getenv("TRIPOD_BENCH_PROFILES")
	selected   options
)

func TestMain(m *testing.M) {
	var err error
	if selected, err = parseOptions(os.Getenv); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(2)
	}
	plane.Main(m, outputDir != "" && slices.Contains(selected.sides, report.Upstream))
}

// part is a group of measurements.
type part struct {
	name    string
	measure func(*cluster, context.Context) error
	// disruptive parts run only at the last size, and at the size that is compared with upstream.
	disruptive bool
	// heavy parts run last on a saturated machine, because the cluster may not recover from them.
	heavy bool
}

// parts run in this order at each size.
var parts = []part{
	{name: "idle", measure: (*cluster).measureIdle},
	{name: "bind", measure: (*cluster).measureBind},
	{name: "pods", measure: (*cluster).measurePodStarts},
	{name: "endpoints", measure: (*cluster).measureEndpointChanges},
	{name: "lists", measure: (*cluster).measureLists},
	{name: "scheduling", measure: (*cluster).measureScheduling, disruptive: true, heavy: true},
	{name: "failover", measure: (*cluster).measureFailover, disruptive: true},
	{name: "restart", measure: (*cluster).measureRestart, disruptive: true},
}

func partNames() (names []string) {
	for _, p := range parts {
		names = append(names, p.name)
	}
	return names
}

func TestBench(t *testing.T) {
	if outputDir == "" {
		smokeTest(t)
		return
	}
	// Garbage collection in this process takes CPU time from the peers.
	debug.SetGCPercent(300)
	debug.SetMemoryLimit(3 << 30)
	file := &resultFile{path: filepath.Join(outputDir, "scale.json")}
	if os.Getenv("TRIPOD_SCALE_APPEND") == "1" {
		var err error
		if file.results, err = report.Read(file.path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			t.Fatal(err)
		}
	}
	for _, side := range selected.sides {
		t.Run(side, func(t *testing.T) {
			c := startSide(t, side, selected.forSide(side), file)
			defer c.plane.SaveLogs(t, filepath.Join(outputDir, "scale-logs", side))
			go guardMachine(c.ctx, c.abort)
			if side != millionSide {
				c.measureEmpty()
			}
			c.growAndMeasure()
		})
	}
	fmt.Print(file.results.Report())
}

func startSide(t *testing.T, side string, o options, file *resultFile) *cluster {
	switch side {
	case report.Upstream:
		c := newCluster(t, side, plane.UpstreamWithDefaults(t, 3), hollow.Kubelet, o, file)
		c.authorizeKubeProxy()
		return c
	case report.Cost: // Only the profiling routes can force a garbage collection.
		return newCluster(t, side, plane.OursWithProfiling(t, 1, map[string]any{"nodeMonitorGracePeriod": nil}), hollow.Noded, o, file)
	case millionSide:
		return newCluster(t, report.Tripod, plane.OursWithDefaults(t, 1, nil), hollow.Noded, o, file)
	}
	return newCluster(t, side, plane.OursWithDefaults(t, 3, nil), hollow.Noded, o, file)
}

// growAndMeasure records a stall as a result. Only a stall of this tree's Tripod also fails the test, and on a
// saturated machine only if the cluster had to be stopped.
func (c *cluster) growAndMeasure() {
	var abandoned error
	for _, size := range c.sizes {
		c.run = &report.Run{Side: c.side, Peers: c.plane.Peers(), Nodes: size, Pods: size * c.podsPerNode, BulkLoad: c.bulkLoad, Conditions: c.conditions(),
			Values: map[string]float64{}, Stalls: map[string]string{}}
		maps.Copy(c.run.Values, c.empty)
		c.file.results.Add(c.run)
		if abandoned != nil {
			c.recordStall("fill", abandoned)
		} else if !c.runPart("fill", (*cluster).fill) || !c.measureSize() {
			abandoned = fmt.Errorf("the cluster had already stalled at %d nodes", size)
		}
	}
}

// measureSize reports whether the cluster can grow further.
func (c *cluster) measureSize() bool {
	var abandoned error
	if full := c.run; c.quiet && full.Nodes == slices.Max(c.sizes) {
		// Quiet nodes come first, because the cluster may not recover from the full load.
		quiet := *full
		quiet.QuietNodes, quiet.Values, quiet.Stalls = true, maps.Clone(full.Values), map[string]string{}
		c.run, full.Quiet = &quiet, &quiet
		c.nodes.SetQuiet(true)
		if abandoned = c.measureParts(nil); abandoned == nil && !c.runPart("rebalance", (*cluster).rebalanceNodes) {
			abandoned = errors.New("not run, because the nodes did not reconnect")
		}
		c.run = full
		for _, m := range []report.Metric{report.PeakMemory, report.LoadElections} {
			c.record(m, quiet.Values[m.Key])
		}
	}
	c.nodes.SetQuiet(false)
	return c.measureParts(abandoned) == nil && c.ctx.Err() == nil && c.killed < 0
}

// measureParts runs the selected parts. When the cluster is unlikely to recover from a stall, it records the remaining
// parts as stalled and returns the reason. If abandoned is not nil, that is the case from the start.
func (c *cluster) measureParts(abandoned error) error {
	disrupt := c.run.Nodes == slices.Max(c.sizes) || c.run.Nodes == upstreamNodes
	queue := slices.Clone(parts)
	for i := 0; i < len(queue); i++ {
		p := queue[i]
		// Other parts subtract the idle load, and a killed leader must be restarted.
		required := p.name == "idle" || p.name == "restart" && c.killed >= 0
		switch {
		case !required && (!slices.Contains(c.parts, p.name) || p.disruptive && !disrupt):
		case p.heavy && c.run.Saturated() && i < len(parts):
			queue = append(queue, p)
		case abandoned != nil && c.killed < 0:
			c.recordStall(p.name, abandoned)
		case !c.runPartCountingElections(p) && (c.run.Saturated() || len(c.run.Stalls) > 1):
			abandoned = cmp.Or(abandoned, fmt.Errorf("not run, because the part %s had stalled", p.name))
		}
	}
	return abandoned
}

// runPartCountingElections counts the elections in a part that kills the leader separately from the others.
func (c *cluster) runPartCountingElections(p part) bool {
	m := report.LoadElections
	if p.name == "failover" || p.name == "restart" && c.killed < 0 {
		m = report.FailoverElections
	}
	finished := c.runPart(p.name, p.measure)
	switch term, err := c.raftTerm(c.ctx); {
	case err == nil && term >= c.lastTerm:
		if c.lastTerm != 0 {
			c.record(m, c.run.Values[m.Key]+float64(term-c.lastTerm))
		}
		c.lastTerm = term
	case m == report.FailoverElections:
		c.lastTerm = 0
	}
	return finished
}

func (c *cluster) runPart(name string, measure func(*cluster, context.Context) error) bool {
	err := c.ctx.Err()
	if err == nil {
		stopProfiles := c.startProfiles(name)
		err = c.withStallTimeout(func(ctx context.Context) error {
			if name == "fill" {
				return measure(c, ctx)
			}
			return withTimeLimit(ctx, 2*(c.cpuWindow()+c.stallTimeout), func(ctx context.Context) error { return measure(c, ctx) })
		})
		stopProfiles(err != nil)
	}
	if err != nil && c.ctx.Err() != nil {
		err = context.Cause(c.ctx)
	}
	usage, exited := c.usage()
	if exited != nil {
		c.abort(exited)
		err = exited
	}
	if err != nil {
		if name == "fill" {
			err = fmt.Errorf("%w, at %d nodes, %d pods and %.0f MiB of memory", err, c.nodes.Len(), c.pods, usage.peakMiB)
		}
		c.recordStall(name, err)
	}
	if exited == nil && c.run.Stalls["fill"] == "" {
		c.record(report.DisruptedPods, float64(c.nodes.DisruptedPods.Load()))
		c.record(report.PeakMemory, max(math.Round(usage.peakMiB), c.run.Values[report.PeakMemory.Key]))
	}
	return err == nil
}

func (c *cluster) conditions() string {
	fill := "api"
	if c.bulkLoad {
		fill = "store"
	}
	text := fmt.Sprintf("%d CPUs and %.0f GiB of memory, `FILL=%s WINDOW=%s`", runtime.NumCPU(), memoryGiB("MemTotal"), fill, c.window)
	if profileDir != "" {
		text += ", with profiling and the legacy security profile"
	} else if c.side == report.Cost {
		text += ", with the legacy security profile"
	}
	if binary := os.Getenv("TRIPOD_BENCH_CONTROLD"); binary != "" {
		text += ", `CONTROLD=" + binary + "`"
	}
	return text
}

// resultFile is rewritten after every measurement, so that an interrupted run keeps what it has measured.
type resultFile struct {
	path    string
	results report.Results
}

func (c *cluster) save() {
	if err := c.file.results.Write(c.file.path); err != nil {
		c.t.Error(err)
	}
}

func (c *cluster) logf(format string, args ...any) {
	fmt.Printf("%s %s: %s\n", time.Now().Format(time.TimeOnly), c.run, fmt.Sprintf(format, args...))
}

func (c *cluster) record(m report.Metric, value float64) {
	if old, ok := c.run.Values[m.Key]; !ok || old != value {
		c.run.Values[m.Key] = value
		c.logf("%s: %s", m.Title, m.Format(value))
		c.save()
	}
}

func (c *cluster) recordStall(part string, err error) {
	c.run.Stalls[part] = err.Error()
	c.logf("stalled in the part %s: %v (last error of a node: %v)", part, err, c.nodes.LastError())
	c.save()
	if c.side == report.Cost || c.side == report.Tripod && (!c.run.Saturated() || c.ctx.Err() != nil) {
		c.t.Fail()
	}
}
