//go:build system

package api

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/test/bench/figure"
	"github.com/tripod-cluster/tripod/test/bench/load"
	"github.com/tripod-cluster/tripod/test/harness/plane"
)

// scale is how much is measured.
type scale struct {
	peers    []int
	rounds   int
	objects  int   // written in a round; pods that are listed and kept
	clients  []int // of writes
	writing  time.Duration
	lists    load.Limits
	watches  int
	events   int // of a round
	replicas int
	nodes    int // the least that the Deployment runs on
	burst    int // pods at once
	rest     time.Duration

	revocations int
}

var (
	full = scale{peers: []int{3, 1}, rounds: 3, objects: 5000, clients: []int{1, 50, 200}, writing: 4 * time.Second, lists: load.Limits{Time: 3 * time.Second},
		watches: 500, events: 500, replicas: 2000, burst: 30, rest: 20 * time.Second, revocations: 10_000}
	smoke = scale{peers: []int{3}, rounds: 1, objects: 30, clients: []int{1, 4}, writing: time.Minute, lists: load.Limits{Ops: 8},
		watches: 10, events: 5, replicas: 5, burst: 3, rest: 100 * time.Millisecond, revocations: 5}
)

// out is the directory for api.json. Without it nothing is measured beside ours.
var out = os.Getenv("TRIPOD_BENCH")

// alone has ours measured without anything beside it.
var alone = os.Getenv("TRIPOD_BENCH_PEER") == "none"

func TestMain(m *testing.M) {
	flag.Parse()
	onlyRevocations := strings.HasSuffix(flag.Lookup("test.run").Value.String(), "/revocations") // That part has no upstream side.
	plane.Main(m, out != "" && !alone && !onlyRevocations)
}

var parts = []struct {
	name    string
	measure func(*testing.T, *plane.Plane, scale) []measurement
}{
	{"writes", writes},
	{"pods", pods},
	{"watches", watches},
	{"deployment", deployment},
}

// TestBench measures when TRIPOD_BENCH names the directory for the figures; else it tries whether each part works.
func TestBench(t *testing.T) {
	if out == "" {
		p := plane.Ours(t, smoke.peers[0])
		for _, part := range parts {
			t.Run(part.name, func(t *testing.T) { part.measure(t, p, smoke) })
		}
		t.Run("revocations", func(t *testing.T) { requestsAfterRevoking(t, p, smoke.revocations, smoke) })
		return
	}
	s := full
	s.objects = load.Number(t, "TRIPOD_BENCH_OBJECTS", s.objects)
	s.replicas = min(s.replicas, s.objects)
	s.nodes = load.Number(t, "TRIPOD_BENCH_NODES", 0)
	s.rounds = load.Number(t, "TRIPOD_BENCH_ROUNDS", s.rounds)
	for env, list := range map[string]*[]int{"TRIPOD_BENCH_CLIENTS": &s.clients, "TRIPOD_BENCH_PEERS": &s.peers} {
		if n := load.Number(t, env, 0); n > 0 {
			*list = []int{n}
		}
	}
	var all []figure.Figure
	for _, part := range parts {
		t.Run(part.name, func(t *testing.T) {
			for _, peers := range s.peers {
				// Each side is new, so that no part measures what another left, and has the machine for itself.
				side := func(name string, start func(testing.TB, int) *plane.Plane) (got []measurement) {
					if !t.Run(fmt.Sprintf("%s of %d", name, peers), func(t *testing.T) {
						p := start(t, peers)
						p.Settle(t)
						got = part.measure(t, p, s)
					}) {
						t.FailNow()
					}
					return got
				}
				var theirs []measurement
				ours := side("ours", plane.Ours)
				if !alone {
					theirs = side("peer", plane.Peer)
				}
				figures := append(compareWithBaseline(fmt.Sprintf("%d × ", peers), ours, theirs), figure.Load())
				if err := figure.Publish("", "api: "+part.name, figures); err != nil {
					t.Fatal(err)
				}
				all = append(all, figures...)
			}
		})
	}
	t.Run("revocations", func(t *testing.T) {
		figures := []figure.Figure{revocations(t, s), figure.Load()}
		if err := figure.Publish("", "api: revocations", figures); err != nil {
			t.Fatal(err)
		}
		all = append(all, figures...)
	})
	if err := figure.Publish(out, "api", all); err != nil {
		t.Fatal(err)
	}
}
