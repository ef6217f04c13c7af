//go:build system

package scheduling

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

// scale is how much is measured.
type scale struct {
	rounds int
	nodes  int
	pods   int   // of the backlog
	growth []int // numbers of nodes
	few    int   // pods of the backlog while nodes become more
	paced  int   // pods that come at a steady pace
	pace   time.Duration
}

var (
	full  = scale{rounds: 1, nodes: 5000, pods: 10_000, growth: []int{100, 1000, 5000}, few: 1000, paced: 1000, pace: 10 * time.Millisecond}
	smoke = scale{rounds: 1, nodes: 10, pods: 20, growth: []int{5}, few: 5, paced: 4, pace: 10 * time.Millisecond}
)

// out is the directory for scheduling.json. Without it nothing is measured beside ours.
var out = os.Getenv("TRIPOD_BENCH")

func TestMain(m *testing.M) { plane.Main(m, out != "") }

// TestBench measures when TRIPOD_BENCH names the directory for scheduling.json; else it tries whether each part works.
func TestBench(t *testing.T) {
	s := smoke
	if out != "" {
		s = full
		s.rounds = load.Number(t, "TRIPOD_BENCH_ROUNDS", s.rounds)
		s.nodes = load.Number(t, "TRIPOD_BENCH_NODES", s.nodes)
		s.pods = load.Number(t, "TRIPOD_BENCH_PODS", s.pods)
		s.few = min(s.few, s.pods)
		s.growth = slices.DeleteFunc(s.growth, func(n int) bool { return n > s.nodes })
	}
	r := &rig{Plane: plane.Ours(t, 1)}
	r.client = r.Client(t)
	var all []figure.Figure
	part := func(name string, measure func(*testing.T) []figure.Figure) {
		t.Run(name, func(t *testing.T) {
			figures := append(measure(t), figure.Load())
			if out != "" {
				if err := figure.Publish("", "scheduling: "+name, figures); err != nil {
					t.Fatal(err)
				}
			}
			all = append(all, figures...)
		})
	}
	part("growth", func(t *testing.T) (figures []figure.Figure) {
		for _, nodes := range s.growth {
			r.Grow(t, nodes)
			figures = append(figures, r.compare(t, s, loads[0], s.few)...)
		}
		return figures
	})
	for _, l := range loads {
		part(l.name, func(t *testing.T) []figure.Figure {
			r.Grow(t, s.nodes)
			return r.compare(t, s, l, s.pods)
		})
	}
	if out == "" || len(all) == 0 {
		return
	}
	if err := figure.Publish(out, "scheduling", all); err != nil {
		t.Fatal(err)
	}
}

// compare runs a load with both schedulers in turn.
func (r *rig) compare(t *testing.T, s scale, l workload, pods int) []figure.Figure {
	t.Helper()
	if l.most != nil {
		pods = l.most(r.Nodes, pods)
	}
	round := func(scheduler side) func() outcome {
		return func() outcome { return r.run(t, s, scheduler, l, pods) }
	}
	var x, y []outcome
	if out == "" {
		x = []outcome{round(ours)()}
		y = x
	} else {
		x, y = load.InTurn(s.rounds, round(ours), round(peer))
	}
	name := fmt.Sprintf("%s, %d nodes: ", l.says, r.Nodes)
	median := func(f func(outcome) float64) (float64, float64) { return load.Median(x, f), load.Median(y, f) }
	less := func(what, unit string, f func(outcome) float64) figure.Figure {
		a, b := median(f)
		return figure.Less(name+what, unit, a, b)
	}
	a, b := median(func(o outcome) float64 { return o.perSecond })
	return []figure.Figure{
		figure.More(fmt.Sprintf("%sbacklog of %d pods", name, pods), "pods/s", a, b),
		less("processor time for the backlog, start included", "s", func(o outcome) float64 { return o.cpu.Seconds() }),
		less("decision, mean", "ms", func(o outcome) float64 { return o.decisions.mean() * 1000 }),
		less("decision, p50", "ms", func(o outcome) float64 { return o.decisions.quantile(0.5) * 1000 }),
		less("decision, p99", "ms", func(o outcome) float64 { return o.decisions.quantile(0.99) * 1000 }),
		less("create to bound at a steady pace, p50", "ms", func(o outcome) float64 { return figure.Milliseconds(figure.Quantile(o.bound, 0.5)) }),
		less("create to bound at a steady pace, p99", "ms", func(o outcome) float64 { return figure.Milliseconds(figure.Quantile(o.bound, 0.99)) }),
		less("processor time a pod at a steady pace", "ms", func(o outcome) float64 { return figure.Milliseconds(o.pacedCPU) / float64(len(o.bound)) }),
		less("resident memory", "MiB", func(o outcome) float64 { return o.rss }),
	}
}
