package placement

import (
	"cmp"
	"maps"
	"slices"

	"k8s.io/utils/cpuset"
)

func toCPUSet(cpus []CPU) cpuset.CPUSet {
	out := make([]int, len(cpus))
	for i, c := range cpus {
		out[i] = c.ID
	}
	return cpuset.New(out...)
}

func allocatedCPUs(grants []Grant) cpuset.CPUSet {
	var out []int
	for _, g := range grants {
		out = append(out, g.CPUs...)
	}
	return cpuset.New(out...)
}

func filterCPUs(cpus []CPU, set cpuset.CPUSet) []CPU {
	in, _ := partition(cpus, func(c CPU) bool { return set.Contains(c.ID) })
	return in
}

// availableCPUs returns the CPUs that can be reused from the pod's init containers, and the unallocated CPUs.
func (p *planner) availableCPUs() (reusable, free []CPU) {
	own := allocatedCPUs(p.earlierAllocations)
	reusable = filterCPUs(p.cpus, own.Difference(allocatedCPUs(p.runningAllocations())))
	free = filterCPUs(p.cpus, p.Assignable().Difference(own).Difference(allocatedCPUs(slices.Concat(p.Others...))))
	if p.FullCores {
		free = p.cpusOfWholeCores(free)
	}
	return reusable, free
}

// cpusOfWholeCores returns the CPUs whose SMT siblings are all in cpus too.
func (h *Host) cpusOfWholeCores(cpus []CPU) []CPU {
	have := map[int]int{}
	for _, c := range cpus {
		have[c.Core]++
	}
	whole, _ := partition(cpus, func(c CPU) bool { return have[c.Core] == h.threadsByCore[c.Core] })
	return whole
}

func countCPUsOnNUMANodes(cpus []CPU, set Nodes) (n int) {
	for _, c := range cpus {
		if set.has(c.Node) {
			n++
		}
	}
	return n
}

func (p *planner) cpuConstraints(n int) []numaConstraint {
	if n == 0 {
		return nil
	}
	reusable, free := p.availableCPUs()
	return []numaConstraint{{
		resource: "cpu",
		fits: func(set Nodes) bool {
			return countCPUsOnNUMANodes(reusable, set) == len(reusable) && len(reusable)+countCPUsOnNUMANodes(free, set) >= n
		},
		minNUMANodes: p.bestNUMANodeSet(func(set Nodes) bool { return countCPUsOnNUMANodes(p.cpus, set) >= n }).size(),
	}}
}

func (p *planner) takeCPUs(n int, affinity Nodes) ([]int, error) {
	reusable, free := p.availableCPUs()
	switch available := len(reusable) + len(free); {
	case p.FullCores && n%p.maxThreadsPerCore != 0:
		return nil, admissionErrorf(ReasonSMT, "SMT Alignment Error: this node allocates whole cores of %d CPUs, and the request is %d: request a multiple of %[1]d", p.maxThreadsPerCore, n)
	case p.FullCores && n > available:
		return nil, admissionErrorf(ReasonSMT, "SMT Alignment Error: requested %d CPUs, but only %d are free in whole cores", n, available)
	case n > available:
		return nil, admissionErrorf(ReasonUnexpected, "requested %d exclusive CPUs, but only %d are free", n, available)
	}
	nearby, far := partition(free, func(c CPU) bool { return affinity.has(c.Node) })
	var got []CPU
	// Reuse the init containers' CPUs first, or the pod would hold more than the scheduler counts.
	for _, from := range [][]CPU{reusable, nearby, far} {
		got = append(got, p.selectCPUs(from, min(n-len(got), len(from)))...)
	}
	return toCPUSet(got).List(), nil
}

func (h *Host) selectCPUs(from []CPU, n int) []CPU {
	if h.SpreadNodes {
		if got := h.spreadCPUsAcrossNUMANodes(from, n); got != nil {
			return got
		}
	}
	return h.packCPUs(from, n, h.topologyLevels())
}

// topologyLevel maps a CPU to its NUMA node, socket, cache or core.
type topologyLevel func(CPU) int

func byNUMANode(c CPU) int { return c.Node }
func bySocket(c CPU) int   { return c.Socket }
func byCache(c CPU) int    { return c.Cache }
func byCore(c CPU) int     { return c.Core }

// topologyLevels returns the topology levels for packing CPUs, widest first.
func (h *Host) topologyLevels() []topologyLevel {
	out := []topologyLevel{byNUMANode, bySocket}
	if len(groupCPUsByLevel(h.cpus, byNUMANode)) > len(groupCPUsByLevel(h.cpus, bySocket)) {
		slices.Reverse(out)
	}
	if h.AlignCaches {
		out = append(out, byCache)
	}
	return append(out, byCore)
}

// groupCPUsByLevel groups CPUs by a topology level, largest group first and then by lowest ID.
func groupCPUsByLevel(cpus []CPU, by topologyLevel) [][]CPU {
	m := map[int][]CPU{}
	for _, c := range cpus {
		m[by(c)] = append(m[by(c)], c)
	}
	return slices.SortedFunc(maps.Values(m), func(a, b []CPU) int { return cmp.Or(cmp.Compare(len(b), len(a)), cmp.Compare(by(a[0]), by(b[0]))) })
}

// packCPUs selects n CPUs from as few groups as possible at each level. from must have at least n CPUs. A request that fits
// in one group goes to the fullest such group, which keeps empty groups for larger requests, unless only another group
// has enough whole cores.
func (h *Host) packCPUs(from []CPU, n int, levels []topologyLevel) []CPU {
	if n == 0 || len(levels) == 0 {
		return from[:n:n]
	}
	var got []CPU
	all := groupCPUsByLevel(from, levels[0])
	for ; len(all[0]) < n; all = all[1:] {
		got = append(got, all[0]...)
		n -= len(all[0])
	}
	lacking := func(g []CPU) int { return max(n-n%h.maxThreadsPerCore-len(h.cpusOfWholeCores(g)), 0) }
	enough, _ := partition(all, func(g []CPU) bool { return len(g) >= n })
	best := slices.MinFunc(enough, func(a, b []CPU) int { return cmp.Or(cmp.Compare(lacking(a), lacking(b)), cmp.Compare(len(a), len(b))) })
	return append(got, h.packCPUs(best, n, levels[1:])...)
}

// spreadCPUsAcrossNUMANodes distributes n CPUs evenly across as few NUMA nodes as possible. It returns nil if that is impossible.
func (h *Host) spreadCPUsAcrossNUMANodes(from []CPU, n int) []CPU {
	unit := 1
	if h.FullCores {
		unit = h.maxThreadsPerCore
	}
	if n%unit != 0 {
		return nil
	}
	nodes, units := groupCPUsByLevel(from, byNUMANode), n/unit
	for k := 1; k <= len(nodes); k++ {
		var got []CPU
		for i, cpus := range nodes[:k] {
			part := units / k
			if i < units%k {
				part++
			}
			got = append(got, h.packCPUs(cpus, min(part*unit, len(cpus)), h.topologyLevels())...)
		}
		if len(got) == n {
			return got
		}
	}
	return nil
}
