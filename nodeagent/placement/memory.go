package placement

func (m Memory) add(more Memory) {
	for name, bytes := range more {
		m[name] += bytes
	}
}

// holds says whether m has room for want beside used.
func (m Memory) holds(want, used Memory) bool {
	for name, bytes := range want {
		if used[name]+bytes > m[name] {
			return false
		}
	}
	return true
}

// memoryFits returns what says whether memory can be granted on a set of nodes. The kernel takes a container's memory from
// any of its nodes, so a promise holds only while the sets that are in use are the same or have no node in common.
func (p *plan) memoryFits(want Memory) func(Nodes) bool {
	used := map[Nodes]Memory{}
	count := func(pod []Grant, with func(Grant) bool) {
		on := map[Nodes][]Want{}
		for _, g := range pod {
			if used[g.Nodes] == nil {
				used[g.Nodes] = Memory{}
			}
			if with(g) {
				on[g.Nodes] = append(on[g.Nodes], Want{Ends: g.Ends, Memory: g.Memory})
			}
		}
		for set, wants := range on {
			used[set].add(peak(wants).Memory)
		}
	}
	for _, pod := range p.Others {
		count(pod, func(Grant) bool { return true })
	}
	count(p.own, func(g Grant) bool { return !g.Ends })
	return func(set Nodes) bool {
		for other := range used {
			if other != set && other&set != 0 {
				return false
			}
		}
		return set&^p.withMemory == 0 && p.MemoryOn(set).holds(want, used[set])
	}
}

func (p *plan) needMemory(want Memory) []need {
	if len(want) == 0 {
		return nil
	}
	fits := p.memoryFits(want)
	if p.best(fits) == 0 {
		return nil // no matter of alignment: takeMemory says so
	}
	return []need{{what: "memory", fits: fits, least: p.best(func(set Nodes) bool { return p.MemoryOn(set).holds(want, nil) }).size()}}
}

func (p *plan) takeMemory(want Memory, near Nodes) (Nodes, error) {
	fits := p.memoryFits(want)
	set := p.best(func(set Nodes) bool { return near&^set == 0 && fits(set) })
	if set == 0 && p.Alignment <= BestEffort {
		set = p.best(fits)
	}
	if set == 0 {
		return 0, refuse(ReasonUnexpected, "no NUMA node, and no group of them, has these bytes free: %v", want)
	}
	return set, nil
}
