package kube

import (
	"slices"

	"github.com/tripod-cluster/tripod/netpolicy"
)

// set is an address set that rules refer to. It is populated when a node first needs it, and then updated
// incrementally.
type set struct {
	*setQuery
	policyRefs int             // number of policies that refer to the set
	watchers   map[string]bool // the nodes whose States contain the set

	memberRefs map[netpolicy.Member]int // counted, because an IP may be reused before the old pod's deletion arrives
	published  *netpolicy.Set
	changed    map[netpolicy.Member]struct{} // members added or removed since published was built
}

// retainSets takes a reference on each of a policy's sets, creating it if necessary.
func (x *Index) retainSets(p *policy) {
	for name, f := range p.sets {
		if x.sets[name] == nil {
			x.sets[name] = &set{setQuery: f, watchers: map[string]bool{}}
		}
		x.sets[name].policyRefs++
	}
}

func (x *Index) releaseSets(p *policy) {
	for name := range p.sets {
		if x.sets[name].policyRefs--; x.sets[name].policyRefs == 0 {
			delete(x.sets, name)
			delete(x.populatedSets, name)
		}
	}
}

// currentSet returns an up-to-date immutable version of a set.
func (x *Index) currentSet(name string) *netpolicy.Set {
	s := x.sets[name]
	if s.published == nil {
		x.populate(s)
		x.populatedSets[name] = s
	}
	if len(s.changed) > 0 {
		var c netpolicy.SetChange
		for m := range s.changed {
			if s.memberRefs[m] > 0 {
				c.Add = append(c.Add, m)
			} else {
				c.Remove = append(c.Remove, m)
			}
		}
		s.published, s.changed = s.published.After(c), nil
	}
	return s.published
}

func (x *Index) populate(s *set) {
	var all []netpolicy.Member
	for p, nsLabels := range x.candidates(s.selectors...) {
		all = append(all, s.podMembers(p, nsLabels)...)
	}
	for _, n := range x.nodes {
		all = append(all, s.nodeMembers(n)...)
	}
	s.published, s.memberRefs = netpolicy.NewSet(all...), make(map[netpolicy.Member]int, len(all))
	for _, m := range all {
		s.memberRefs[m]++
	}
}

// replaceMembers replaces the members that one pod or node contributes to a set.
func (x *Index) replaceMembers(s *set, old, updated []netpolicy.Member) {
	if slices.Equal(old, updated) {
		return
	}
	for _, m := range updated {
		if s.memberRefs[m]++; s.memberRefs[m] == 1 {
			s.toggleChanged(m)
		}
	}
	for _, m := range old {
		if s.memberRefs[m]--; s.memberRefs[m] == 0 {
			delete(s.memberRefs, m)
			s.toggleChanged(m)
		}
	}
	for node := range s.watchers {
		x.notify(node)
	}
}

// toggleChanged records that a member was added or removed. The two cancel out, so the map stays small even if no node
// reads the set.
func (s *set) toggleChanged(m netpolicy.Member) {
	if _, ok := s.changed[m]; ok {
		delete(s.changed, m)
		return
	}
	if s.changed == nil {
		s.changed = map[netpolicy.Member]struct{}{}
	}
	s.changed[m] = struct{}{}
}
