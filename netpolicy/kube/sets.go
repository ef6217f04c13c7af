package kube

import (
	"slices"

	"github.com/tripod-cluster/tripod/netpolicy"
)

// set is a set of addresses that rules refer to. It is filled when a node first needs it, and kept up to date from then on.
type set struct {
	*finder
	uses     int             // policies
	watchers map[string]bool // the nodes whose States have it

	holders map[netpolicy.Member]int // how many add each member: an address may be another pod's before the first is known to be gone
	told    *netpolicy.Set
	changed map[netpolicy.Member]struct{} // in which holders differs from told
}

// hold begins to keep a policy's sets, or goes on.
func (x *Index) hold(p *policy) {
	for name, f := range p.sets {
		if x.sets[name] == nil {
			x.sets[name] = &set{finder: f, watchers: map[string]bool{}}
		}
		x.sets[name].uses++
	}
}

func (x *Index) release(p *policy) {
	for name := range p.sets {
		if x.sets[name].uses--; x.sets[name].uses == 0 {
			delete(x.sets, name)
			delete(x.filled, name)
		}
	}
}

// members is a set as it is now.
func (x *Index) members(name string) *netpolicy.Set {
	s := x.sets[name]
	if s.told == nil {
		x.fill(s)
		x.filled[name] = s
	}
	if len(s.changed) > 0 {
		var c netpolicy.SetChange
		for m := range s.changed {
			if s.holders[m] > 0 {
				c.Add = append(c.Add, m)
			} else {
				c.Remove = append(c.Remove, m)
			}
		}
		s.told, s.changed = s.told.After(c), nil
	}
	return s.told
}

func (x *Index) fill(s *set) {
	var all []netpolicy.Member
	for p, nsLabels := range x.candidates(s.selectors...) {
		all = append(all, s.members(p, nsLabels)...)
	}
	for _, n := range x.nodes {
		all = append(all, s.addresses(n)...)
	}
	s.told, s.holders = netpolicy.NewSet(all...), make(map[netpolicy.Member]int, len(all))
	for _, m := range all {
		s.holders[m]++
	}
}

// replace takes what a pod or node added to a set, and what it adds now.
func (x *Index) replace(s *set, was, now []netpolicy.Member) {
	if slices.Equal(was, now) {
		return
	}
	for _, m := range now {
		if s.holders[m]++; s.holders[m] == 1 {
			s.flip(m)
		}
	}
	for _, m := range was {
		if s.holders[m]--; s.holders[m] == 0 {
			delete(s.holders, m)
			s.flip(m)
		}
	}
	for node := range s.watchers {
		x.touch(node)
	}
}

// flip notes that a member came or went. One that did both leaves no trace, however long no node asks.
func (s *set) flip(m netpolicy.Member) {
	if _, ok := s.changed[m]; ok {
		delete(s.changed, m)
		return
	}
	if s.changed == nil {
		s.changed = map[netpolicy.Member]struct{}{}
	}
	s.changed[m] = struct{}{}
}
