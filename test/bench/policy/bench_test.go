//go:build system

package policy

import (
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/test/bench/figure"
	"github.com/tripod-cluster/tripod/test/bench/load"
	"github.com/tripod-cluster/tripod/test/harness/plane"
)

// benchSize holds the sizes of a run.
type benchSize struct {
	nodes, apps  int
	policyCounts []int
	rounds       int // each round makes a change and reverts it
	connections  int
}

var (
	fullSize  = benchSize{nodes: 20, apps: 100, policyCounts: []int{100, 1000}, rounds: 2, connections: 2000}
	smokeSize = benchSize{nodes: 2, apps: 3, policyCounts: []int{6}, rounds: 1, connections: 5}
)

// resultsDir is the directory for policies.json. If it is empty, the run is a smoke test.
var resultsDir = os.Getenv("TRIPOD_BENCH")

// stepTimeout limits one step of an engine.
const stepTimeout = time.Minute

func TestMain(m *testing.M) {
	if len(os.Args) == 4 && os.Args[1] == engineArg {
		fmt.Fprintln(os.Stderr, "the policy engine ended:", runTripodEngine(os.Args[2], os.Args[3]))
		os.Exit(1)
	}
	plane.Main(m, false)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// TestBench measures if TRIPOD_BENCH names the directory for policies.json. Otherwise it is a smoke test.
func TestBench(t *testing.T) {
	t.Run("policies", func(t *testing.T) {
		s := smokeSize
		if resultsDir != "" {
			s = fullSize
			s.nodes, s.rounds = load.Number(t, "TRIPOD_BENCH_NODES", s.nodes), load.Number(t, "TRIPOD_BENCH_ROUNDS", s.rounds)
			if n := load.Number(t, "TRIPOD_BENCH_POLICIES", 0); n > 0 {
				s.policyCounts = []int{n}
			}
		}
		c, w := newCluster(t, s.nodes, s.apps), newPodPair(t)
		w.flushRules(t)
		all := []figure.Figure{figure.Alone("no policy: first packet, p50", "µs", w.medianConnectMicros(t, s.connections))}
		for _, n := range s.policyCounts {
			c.createPolicies(t, n)
			for _, f := range measureEngine(t, s, c, w, c.tripodCommand(t)) {
				f.Name = fmt.Sprintf("%d policies, %d pods: %s", n, s.nodes*s.apps, f.Name)
				all = append(all, f)
			}
			all = append(all, figure.Load())
		}
		must(t, figure.Publish(resultsDir, "policies", all))
	})
}

// measureEngine takes one engine through all steps.
func measureEngine(t *testing.T, s benchSize, c *cluster, w *podPair, command []string) (figures []figure.Figure) {
	var e *engineProcess
	// step calls do for each verdict, and measures the time until the client's datagrams pass (true) or are dropped
	// (false).
	step := func(name string, do func(*testing.T, bool), verdicts ...bool) {
		var took []time.Duration
		before := c.CPU(t)
		if e != nil {
			before += e.cpuTime(t)
		}
		for _, pass := range verdicts {
			began := time.Now()
			do(t, pass)
			took = append(took, w.awaitPassOrDrop(t, pass).Sub(began))
			e.awaitIdle(t)
		}
		t.Logf("%d policies, %s: %v", c.policies, name, took)
		figures = append(figures, figure.Alone(name, "ms", figure.Milliseconds(figure.Quantile(took, 0.5))),
			figure.Alone(name+", processor time", "ms", figure.Milliseconds(c.CPU(t)+e.cpuTime(t)-before)/float64(len(verdicts))))
	}
	launch := func(t *testing.T, _ bool) { e = startEngine(t, command) }
	denyThenAllow := slices.Repeat([]bool{false, true}, s.rounds)

	w.flushRules(t)
	c.allowByPolicy(t, false)
	if resultsDir != "" {
		c.Settle(t)
	}
	step("full sync", launch, false)
	e.stop()
	e = nil
	c.allowByPolicy(t, true)
	step("restart", launch, true)
	defer e.stop()
	step("one policy changes", c.allowByPolicy, denyThenAllow...)
	step("one pod changes", c.allowByLabel, denyThenAllow...)
	memory, err := load.Memory(e.pid, "VmRSS")
	must(t, err)
	return append(figures, figure.Alone("first packet, p50", "µs", w.medianConnectMicros(t, s.connections)), figure.Alone("memory", "MiB", memory))
}
