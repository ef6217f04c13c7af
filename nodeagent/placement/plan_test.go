package placement

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"k8s.io/utils/cpuset"
)

// testTopology has one NUMA node per socket, each with four two-thread cores, two caches, 100 bytes of memory and 10 of
// huge pages. Node n has CPUs 8n to 8n+7, and SMT siblings are adjacent. Nodes 0 and 2 are close to each other.
func testTopology(nodes int) Topology {
	var t Topology
	for id := range 8 * nodes {
		t.CPUs = append(t.CPUs, CPU{ID: id, Core: id / 2, Cache: id / 4, Socket: id / 8, Node: id / 8})
	}
	for id := range nodes {
		n := Node{ID: id, Memory: Memory{"memory": 100, "hugepages-2Mi": 10}, Distance: map[int]int{}}
		for other := range nodes {
			n.Distance[other] = 20 + 10*((id+other)%2)
		}
		t.Nodes = append(t.Nodes, n)
	}
	return t
}

func newHost(t *testing.T, nodes int, p Policy) *Host {
	t.Helper()
	p.StaticCPUs, p.StaticMemory, p.ReservedCount = true, true, 1
	h, err := New(testTopology(nodes), p)
	if err != nil {
		t.Fatal(err)
	}
	return h
}

// testDevices returns one GPU on NUMA node 0, two healthy GPUs and an unhealthy one on node 1, and two keys without
// affinity.
func testDevices() map[string]DeviceInventory {
	return map[string]DeviceInventory{
		"gpu": {Healthy: []Device{{"g0", NodesOf(0)}, {"g1", NodesOf(1)}, {"g2", NodesOf(1)}}, Unhealthy: []Device{{"g3", NodesOf(1)}}},
		"key": {Healthy: []Device{{ID: "k0"}, {ID: "k1", Nodes: NodesOf(-1, 40)}}},
	}
}

// parseRequests parses comma-separated containers such as "init cpu=2 gpu=1".
func parseRequests(t *testing.T, pod string) (out []ContainerRequest) {
	for i, c := range strings.Split(pod, ",") {
		w := ContainerRequest{Container: fmt.Sprint("c", i), Memory: Memory{}, Devices: map[string]int{}}
		for _, word := range strings.Fields(c) {
			name, amount, _ := strings.Cut(word, "=")
			var n int
			if _, err := fmt.Sscan(amount, &n); err != nil && name != "init" {
				t.Fatal(word, err)
			}
			switch name {
			case "init":
				w.Ends = true
			case "cpu":
				w.CPUs = n
			case "mem":
				w.Memory["memory"] = int64(n)
			case "huge":
				w.Memory["hugepages-2Mi"] = int64(n)
			default:
				w.Devices[name] = n
			}
		}
		out = append(out, w)
	}
	return out
}

// formatPlan returns "CPUS @NODES DEVICES" for each container, or the rejection reason.
func formatPlan(grants []Grant, err error) string {
	if r := (*AdmissionError)(nil); errors.As(err, &r) {
		return r.Reason
	}
	var out []string
	for _, g := range grants {
		words := []string{cpuset.New(g.CPUs...).String()}
		if g.Nodes != 0 {
			words = append(words, "@"+g.Nodes.String())
		}
		words = append(words, DeviceIDs(slices.Concat(g.Devices["gpu"], g.Devices["key"]))...)
		out = append(out, strings.TrimSpace(strings.Join(words, " ")))
	}
	return strings.Join(out, "; ")
}

func TestPlan_AllocatesForPodsInSequence(t *testing.T) {
	for name, c := range map[string]struct {
		nodes  int
		policy Policy
		pods   []string // "WANTS -> GRANTS"; CPU 0 is reserved
	}{
		"whole cores first, then partial cores":      {2, Policy{}, []string{"cpu=2 -> 2-3", "cpu=1 -> 1", "cpu=3 -> 4-6", "cpu=2 -> 8-9", "cpu=8 -> " + ReasonUnexpected, "cpu=7 -> 7,10-15"}},
		"what fits on one node is not divided":       {2, Policy{}, []string{"cpu=4 -> 2-5", "cpu=4 -> 8-11"}},
		"reserved by name":                           {1, Policy{ReservedCPUs: cpuset.New(2, 3, 7)}, []string{"cpu=5 -> 0-1,4-6", "cpu=1 -> " + ReasonUnexpected}},
		"full cores":                                 {1, Policy{FullCores: true, ReservedCPUs: cpuset.New(0, 2)}, []string{"cpu=1 -> " + ReasonSMT, "cpu=4 -> 4-7", "cpu=2 -> " + ReasonSMT}},
		"packed over nodes":                          {2, Policy{}, []string{"cpu=10 -> 2-3,8-15"}},
		"spread over nodes":                          {2, Policy{SpreadNodes: true}, []string{"cpu=10 -> 1-5,8-12"}},
		"spread in cores":                            {2, Policy{SpreadNodes: true, FullCores: true}, []string{"cpu=10 -> 2-5,8-13"}},
		"not spread without need":                    {2, Policy{SpreadNodes: true}, []string{"cpu=8 -> 8-15"}},
		"one cache":                                  {1, Policy{AlignCaches: true}, []string{"cpu=4 -> 4-7"}},
		"init container resources are reused":        {2, Policy{}, []string{"init cpu=4 gpu=2, cpu=2 gpu=1, cpu=2 gpu=1 -> 2-5 g0 g1; 2-3 g0; 4-5 g1", "gpu=1 -> g2"}},
		"sidecar resources are not reused":           {2, Policy{}, []string{"cpu=2 gpu=1, init cpu=2 gpu=1, cpu=4 gpu=2 -> 2-3 g0; 4-5 g1; 4-7 g1 g2"}},
		"init container resources stay with the pod": {2, Policy{}, []string{"init gpu=3, gpu=1 -> g0 g1 g2; g0", "gpu=1 -> " + ReasonUnexpected}},

		"memory":                        {2, Policy{}, []string{"mem=60 -> @0", "mem=60 -> @1", "mem=60 -> " + ReasonUnexpected, "mem=40 -> @0"}},
		"huge pages on the same node":   {2, Policy{}, []string{"mem=1 huge=8 -> @0", "mem=1 huge=8 -> @1", "mem=1 huge=4 -> " + ReasonUnexpected}},
		"node groups are not split":     {3, Policy{}, []string{"mem=150 -> @0-1", "mem=100 -> @2", "mem=10 -> @0-1"}},
		"no group over a single node":   {2, Policy{}, []string{"mem=10 -> @0", "mem=150 -> " + ReasonUnexpected}},
		"an init container's memory":    {1, Policy{}, []string{"init mem=80, mem=50, mem=40 -> @0; @0; @0", "mem=11 -> " + ReasonUnexpected, "mem=10 -> @0"}},
		"memory reserved on a node":     {2, Policy{ReservedMemory: map[int]Memory{0: {"memory": 30}}}, []string{"mem=71 -> @1", "mem=70 -> @0"}},
		"memory reserved on every node": {2, Policy{ReservedBytes: 40}, []string{"mem=80 -> @0", "mem=81 -> " + ReasonUnexpected}},

		"no alignment":                          {2, Policy{}, []string{"cpu=2 mem=1 gpu=2 -> 2-3 @0 g0 g1"}},
		"one node":                              {2, Policy{Alignment: SingleNode}, []string{"cpu=2 mem=1 gpu=2 key=2 -> 8-9 @1 g1 g2 k0 k1", "cpu=8 -> " + ReasonTopology, "mem=500 -> " + ReasonUnexpected}},
		"single-numa-node rejects two nodes":    {2, Policy{Alignment: SingleNode}, []string{"cpu=10 -> " + ReasonTopology, "mem=150 -> " + ReasonTopology}},
		"restricted allows two nodes if needed": {2, Policy{Alignment: Restricted}, []string{"cpu=10 mem=1 -> " + ReasonTopology, "cpu=10 mem=150 -> 2-3,8-15 @0-1"}},
		"restricted rejects extra nodes": {2, Policy{Alignment: Restricted}, []string{"cpu=6 -> 2-7", "cpu=6 -> 8-13", "cpu=3 -> " + ReasonTopology,
			"gpu=3 -> " + ReasonTopology}},
		"best effort":                     {2, Policy{Alignment: BestEffort}, []string{"cpu=6 gpu=2 -> 8-13 g1 g2", "cpu=6 -> 2-7", "cpu=3 gpu=1 -> 1,14-15 g0"}},
		"the first nodes":                 {3, Policy{Alignment: Restricted}, []string{"mem=150 -> @0-1"}},
		"the closest nodes":               {3, Policy{Alignment: Restricted, Closest: true}, []string{"mem=150 -> @0,2"}},
		"container scope":                 {2, Policy{Alignment: SingleNode}, []string{"cpu=2, gpu=2 -> 2-3; g1 g2"}},
		"pod scope":                       {2, Policy{Alignment: SingleNode, PodScope: true}, []string{"cpu=6, cpu=4 -> " + ReasonTopology, "cpu=2, gpu=2 -> 8-9; g1 g2"}},
		"pod scope uses the peak request": {2, Policy{Alignment: SingleNode, PodScope: true}, []string{"init cpu=6 mem=90, cpu=6 mem=90 -> 2-7 @0; 2-7 @0"}},
	} {
		h := newHost(t, c.nodes, c.policy)
		r := Request{Stock: testDevices()}
		for _, pod := range c.pods {
			asks, want, _ := strings.Cut(pod, " -> ")
			r.Wants = parseRequests(t, asks)
			grants, err := h.Plan(r)
			if got := formatPlan(grants, err); got != want {
				t.Errorf("%s: %s: got %s (%v)", name, pod, got, err)
			}
			r.Others = append(r.Others, grants)
		}
	}
}

func TestPlan_PreferredAllocationIsAligned(t *testing.T) {
	s, asked := testDevices(), ""
	gpus := s["gpu"]
	gpus.Healthy = append(gpus.Healthy, Device{"g4", NodesOf(1)})
	gpus.Prefer = func(available, must []string, size int) ([]string, error) {
		asked += fmt.Sprint(available, must, size)
		return []string{"g4", "g0", "g3", "nonsense"}, nil
	}
	s["gpu"] = gpus
	got := formatPlan(newHost(t, 2, Policy{Alignment: SingleNode, PodScope: true}).Plan(Request{Wants: parseRequests(t, "init gpu=1, gpu=2"), Stock: s}))
	if got != "g4; g4 g1" || asked != "[g1 g2 g4] [] 1[g4 g1 g2] [g4] 2" {
		t.Errorf("got %s after %s", got, asked)
	}
}

func TestShared_CPUPool(t *testing.T) {
	for _, c := range []struct {
		strict bool
		taken  []int
		want   string
	}{{false, []int{2, 3}, "0-1,4-7"}, {true, []int{2, 3}, "1,4-7"}, {true, []int{1, 2, 3, 4, 5, 6, 7}, "0"}} {
		if got := newHost(t, 1, Policy{StrictReserve: c.strict}).Shared([]Grant{{CPUs: c.taken}}).String(); got != c.want {
			t.Errorf("%+v: %s", c, got)
		}
	}
}

func TestNew_RejectsPolicyForHost(t *testing.T) {
	for want, p := range map[string]Policy{
		"no CPU 99":                {ReservedCPUs: cpuset.New(0, 99)},
		"systemReserved: cpu":      {StaticCPUs: true, ReservedCount: 99},
		"no memory on NUMA node 9": {ReservedMemory: map[int]Memory{9: {"memory": 1}}},
		"more than the 100":        {ReservedMemory: map[int]Memory{0: {"memory": 101}}},
		"max-allowable-numa-nodes": {Alignment: BestEffort},
	} {
		if _, err := New(testTopology(9), p); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("want %s: %v", want, err)
		}
	}
	newHost(t, 9, Policy{Alignment: BestEffort, MaxNodes: 9})
}

// With random policies and pod churn, every admitted pod gets its full request and no resource of another pod.
func TestPlan_NoDoubleAllocation(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	flip := func() bool { return r.IntN(2) == 0 }
	granted := 0
	for range 100 {
		h := newHost(t, 2+r.IntN(2), Policy{FullCores: flip(), SpreadNodes: flip(), AlignCaches: flip(), Alignment: Alignment(r.IntN(4)), PodScope: flip()})
		req := Request{Stock: testDevices()}
		for range 30 {
			if n := len(req.Others); n > 0 && r.IntN(3) == 0 {
				i := r.IntN(n)
				req.Others = slices.Delete(req.Others, i, i+1)
			}
			req.Wants = nil
			for range 1 + r.IntN(3) {
				w := parseRequests(t, fmt.Sprintf("cpu=%d mem=%d", r.IntN(7), 1+r.IntN(40)))[0]
				if w.Ends = flip(); r.IntN(4) == 0 {
					w.Devices["gpu"] = 1 + r.IntN(2)
				}
				req.Wants = append(req.Wants, w)
			}
			pod, err := h.Plan(req)
			if err != nil {
				continue
			}
			granted++
			busy := slices.Concat(req.Others...)
			for i, g := range pod {
				w, cpus := req.Wants[i], cpuset.New(g.CPUs...)
				ok := cpus.Size() == w.CPUs && cpus.IsSubsetOf(h.Assignable().Difference(allocatedCPUs(busy))) && len(allocatedDeviceIDs(pod[i:i+1], "gpu")) == w.Devices["gpu"]
				near := g.Nodes
				for _, d := range g.Devices["gpu"] {
					ok = ok && !allocatedDeviceIDs(busy, "gpu")[d.ID]
					near |= d.Nodes
				}
				for _, cpu := range g.CPUs {
					ok = ok && (!h.FullCores || cpus.Contains(cpu^1))
					near |= NodesOf(cpu / 8)
				}
				if !ok || h.Alignment == SingleNode && near.size() != 1 {
					t.Fatalf("%+v: %+v got %+v beside %+v", h.Policy, w, g, busy)
				}
				if !g.Ends {
					busy = append(busy, g)
				}
			}
			if got, want := allocatedCPUs(pod).Size(), peakRequest(req.Wants).CPUs; got != want {
				t.Fatalf("%+v holds %d CPUs, and the scheduler counts %d", pod, got, want)
			}
			req.Others = append(req.Others, pod)
		}
	}
	if granted < 500 {
		t.Errorf("only %d pods were granted anything", granted)
	}
}
