package placement

func (m Memory) add(more Memory) {
	for name, bytes := range more {
		m[name] += bytes
	}
}

// hasRoom reports whether m can hold want in addition to used.
func (m Memory) hasRoom(want, used Memory) bool {
	for name, bytes := range want {
		if used[name]+bytes > m[name] {
			return false
		}
	}
	return true
}

// memoryFits returns a function that reports whether want can be allocated on a set of NUMA nodes. The kernel takes a
// container's memory from any node in its set, so the guarantee holds only if the sets in use are identical or
// disjoint.
func (p *planner) memoryFits(want Memory) func(Nodes) bool {
	used := map[Nodes]Memory{}
	count := func(pod []Grant, include func(Grant) bool) {
		on := map[Nodes][]ContainerRequest{}
		for _, g := range pod {
			if used[g.Nodes] == nil {
				used[g.Nodes] = Memory{}
			}
			if include(g) {
				on[g.Nodes] = append(on[g.Nodes], ContainerRequest{Ends: g.Ends, Memory: g.Memory})
			}
		}
		for set, wants := range on {
			used[set].add(peakRequest(wants).Memory)
		}
	}
	for _, pod := range p.Others {
		count(pod, func(Grant) bool { return true })
	}
	count(p.earlierAllocations, func(g Grant) bool { return !g.Ends })
	return func(set Nodes) bool {
		for other := range used {
			if other != set && other&set != 0 {
				return false
			}
		}
		return set&^p.numaNodesWithMemory == 0 && p.MemoryOn(set).hasRoom(want, used[set])
	}
}

func (p *planner) memoryConstraints(want Memory) []numaConstraint {
	if len(want) == 0 {
		return nil
	}
	fits := p.memoryFits(want)
	if p.bestNUMANodeSet(fits) == 0 {
		return nil // not an alignment problem; takeMemory reports the error
	}
	return []numaConstraint{{resource: "memory", fits: fits, minNUMANodes: p.bestNUMANodeSet(func(set Nodes) bool { return p.MemoryOn(set).hasRoom(want, nil) }).size()}}
}

func (p *planner) takeMemory(want Memory, affinity Nodes) (Nodes, error) {
	fits := p.memoryFits(want)
	set := p.bestNUMANodeSet(func(set Nodes) bool { return affinity&^set == 0 && fits(set) })
	if set == 0 && p.Alignment <= BestEffort {
		set = p.bestNUMANodeSet(fits)
	}
	if set == 0 {
		return 0, admissionErrorf(ReasonUnexpected, "no NUMA node or group of nodes has enough free memory for %v", want)
	}
	return set, nil
}
