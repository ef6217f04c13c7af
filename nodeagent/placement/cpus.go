package placement

import (
	"cmp"
	"maps"
	"slices"

	"k8s.io/utils/cpuset"
)

func ids(cpus []CPU) cpuset.CPUSet {
	out := make([]int, len(cpus))
	for i, c := range cpus {
		out[i] = c.ID
	}
	return cpuset.New(out...)
}

func cpusOf(grants []Grant) cpuset.CPUSet {
	var out []int
	for _, g := range grants {
		out = append(out, g.CPUs...)
	}
	return cpuset.New(out...)
}

func among(cpus []CPU, set cpuset.CPUSet) []CPU {
	in, _ := split(cpus, func(c CPU) bool { return set.Contains(c.ID) })
	return in
}

// openCPUs are those that init containers of the pod have left behind, and those that nobody has.
func (p *plan) openCPUs() (left, free []CPU) {
	own := cpusOf(p.own)
	left = among(p.cpus, own.Difference(cpusOf(p.staying())))
	free = among(p.cpus, p.Assignable().Difference(own).Difference(cpusOf(slices.Concat(p.Others...))))
	if p.FullCores {
		free = p.wholeCores(free)
	}
	return left, free
}

// wholeCores are those of some CPUs whose siblings are among them too.
func (h *Host) wholeCores(cpus []CPU) []CPU {
	have := map[int]int{}
	for _, c := range cpus {
		have[c.Core]++
	}
	whole, _ := split(cpus, func(c CPU) bool { return have[c.Core] == h.coreSize[c.Core] })
	return whole
}

func countOn(cpus []CPU, set Nodes) (n int) {
	for _, c := range cpus {
		if set.has(c.Node) {
			n++
		}
	}
	return n
}

func (p *plan) needCPUs(n int) []need {
	if n == 0 {
		return nil
	}
	left, free := p.openCPUs()
	return []need{{
		what:  "cpu",
		fits:  func(set Nodes) bool { return countOn(left, set) == len(left) && len(left)+countOn(free, set) >= n },
		least: p.best(func(set Nodes) bool { return countOn(p.cpus, set) >= n }).size(),
	}}
}

func (p *plan) takeCPUs(n int, near Nodes) ([]int, error) {
	left, free := p.openCPUs()
	switch open := len(left) + len(free); {
	case p.FullCores && n%p.threads != 0:
		return nil, refuse(ReasonSMT, "SMT Alignment Error: this node gives whole cores of %d CPUs, and it asks for %d: ask for a multiple of %[1]d", p.threads, n)
	case p.FullCores && n > open:
		return nil, refuse(ReasonSMT, "SMT Alignment Error: it asks for %d CPUs, and whole cores that are free have %d", n, open)
	case n > open:
		return nil, refuse(ReasonUnexpected, "it asks for %d CPUs of its own, and %d are free", n, open)
	}
	nearby, far := split(free, func(c CPU) bool { return near.has(c.Node) })
	var got []CPU
	// What was left behind comes first, or the pod would hold more than the scheduler counts.
	for _, from := range [][]CPU{left, nearby, far} {
		got = append(got, p.choose(from, min(n-len(got), len(from)))...)
	}
	return ids(got).List(), nil
}

func (h *Host) choose(from []CPU, n int) []CPU {
	if h.SpreadNodes {
		if got := h.spread(from, n); got != nil {
			return got
		}
	}
	return h.pack(from, n, h.levels())
}

// level says which group of a kind a CPU is in.
type level func(CPU) int

func byNode(c CPU) int   { return c.Node }
func bySocket(c CPU) int { return c.Socket }
func byCache(c CPU) int  { return c.Cache }
func byCore(c CPU) int   { return c.Core }

// levels are the kinds of groups that CPUs are kept together in, the widest first.
func (h *Host) levels() []level {
	out := []level{byNode, bySocket}
	if len(groups(h.cpus, byNode)) > len(groups(h.cpus, bySocket)) {
		slices.Reverse(out)
	}
	if h.AlignCaches {
		out = append(out, byCache)
	}
	return append(out, byCore)
}

// groups returns the biggest first, and of equal ones that with the lowest number.
func groups(cpus []CPU, by level) [][]CPU {
	m := map[int][]CPU{}
	for _, c := range cpus {
		m[by(c)] = append(m[by(c)], c)
	}
	return slices.SortedFunc(maps.Values(m), func(a, b []CPU) int { return cmp.Or(cmp.Compare(len(b), len(a)), cmp.Compare(by(a[0]), by(b[0]))) })
}

// pack takes n of some CPUs, which are enough, from as few groups as can be at each level. What fits into one group goes to
// the fullest, so that empty ones stay for who needs them, unless it gets whole cores only elsewhere.
func (h *Host) pack(from []CPU, n int, levels []level) []CPU {
	if n == 0 || len(levels) == 0 {
		return from[:n:n]
	}
	var got []CPU
	all := groups(from, levels[0])
	for ; len(all[0]) < n; all = all[1:] {
		got = append(got, all[0]...)
		n -= len(all[0])
	}
	lacking := func(g []CPU) int { return max(n-n%h.threads-len(h.wholeCores(g)), 0) }
	enough, _ := split(all, func(g []CPU) bool { return len(g) >= n })
	best := slices.MinFunc(enough, func(a, b []CPU) int { return cmp.Or(cmp.Compare(lacking(a), lacking(b)), cmp.Compare(len(a), len(b))) })
	return append(got, h.pack(best, n, levels[1:])...)
}

// spread takes n CPUs in equal parts from as few NUMA nodes as can give them; nil: none can.
func (h *Host) spread(from []CPU, n int) []CPU {
	unit := 1
	if h.FullCores {
		unit = h.threads
	}
	if n%unit != 0 {
		return nil
	}
	nodes, units := groups(from, byNode), n/unit
	for k := 1; k <= len(nodes); k++ {
		var got []CPU
		for i, cpus := range nodes[:k] {
			part := units / k
			if i < units%k {
				part++
			}
			got = append(got, h.pack(cpus, min(part*unit, len(cpus)), h.levels())...)
		}
		if len(got) == n {
			return got
		}
	}
	return nil
}
