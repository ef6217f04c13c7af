package kube

import (
	"slices"

	"github.com/tripod-cluster/tripod/dataplane/netpolicy"
)

// addressSet is an address set that rules refer to. It is populated when a node first needs it, and then updated
// incrementally.
type addressSet struct {
	*addressSetQuery
	policyRefCount  int             // number of policies that refer to the set
	subscribedNodes map[string]bool // the nodes whose States contain the set

	memberRefCounts map[netpolicy.Member]int // counted, because an IP may be reused before the old pod's deletion arrives
	lastSnapshot    *netpolicy.Set
	changedMembers  map[netpolicy.Member]struct{} // members added or removed since lastSnapshot was built
}

// retainSets takes a reference on each of a policy's sets, creating it if necessary.
func (x *Index) retainSets(p *policy) {
	for name, f := range p.referencedAddressSets {
		if x.sets[name] == nil {
			x.sets[name] = &addressSet{addressSetQuery: f, subscribedNodes: map[string]bool{}}
		}
		x.sets[name].policyRefCount++
	}
}

func (x *Index) releaseSets(p *policy) {
	for name := range p.referencedAddressSets {
		if x.sets[name].policyRefCount--; x.sets[name].policyRefCount == 0 {
			delete(x.sets, name)
			delete(x.populatedSets, name)
			clear(x.setsByNamespace)
		}
	}
}

// currentSet returns an up-to-date immutable version of a set.
func (x *Index) currentSet(name string) *netpolicy.Set {
	s := x.sets[name]
	if s.lastSnapshot == nil {
		x.populateAddressSet(s)
		x.populatedSets[name] = s
		clear(x.setsByNamespace)
	}
	if len(s.changedMembers) > 0 {
		var c netpolicy.SetChange
		for m := range s.changedMembers {
			if s.memberRefCounts[m] > 0 {
				c.Add = append(c.Add, m)
			} else {
				c.Remove = append(c.Remove, m)
			}
		}
		s.lastSnapshot, s.changedMembers = s.lastSnapshot.After(c), nil
	}
	return s.lastSnapshot
}

// setsForNamespace returns the populated sets that can contain pods of a namespace.
func (x *Index) setsForNamespace(namespace string) []*addressSet {
	sets, ok := x.setsByNamespace[namespace]
	if ok {
		return sets
	}
	nsLabels, exists := x.namespaceLabels[namespace]
	for _, s := range x.populatedSets {
		if slices.ContainsFunc(s.selectors, func(s selector) bool { return s.matchesNamespace(namespace, nsLabels) }) {
			sets = append(sets, s)
		}
	}
	if exists { // Otherwise no event might ever remove the entry.
		x.setsByNamespace[namespace] = sets
	}
	return sets
}

func (x *Index) populateAddressSet(s *addressSet) {
	var all []netpolicy.Member
	for p, nsLabels := range x.podsInMatchingNamespaces(s.selectors...) {
		all = append(all, s.podMembers(p, nsLabels)...)
	}
	if len(s.nodeSelectors) > 0 {
		for _, n := range x.nodes {
			all = append(all, s.nodeMembers(n)...)
		}
	}
	s.lastSnapshot, s.memberRefCounts = netpolicy.NewSet(all...), make(map[netpolicy.Member]int, len(all))
	for _, m := range all {
		s.memberRefCounts[m]++
	}
}

// replaceMembers replaces the members that one pod or node contributes to a set.
func (x *Index) replaceMembers(s *addressSet, old, updated []netpolicy.Member) {
	if slices.Equal(old, updated) {
		return
	}
	for _, m := range updated {
		if s.memberRefCounts[m]++; s.memberRefCounts[m] == 1 {
			s.recordMembershipChange(m)
		}
	}
	for _, m := range old {
		if s.memberRefCounts[m]--; s.memberRefCounts[m] == 0 {
			delete(s.memberRefCounts, m)
			s.recordMembershipChange(m)
		}
	}
	for node := range s.subscribedNodes {
		x.wakeNodeSubscription(node)
	}
}

// recordMembershipChange records that a member was added or removed. The two cancel out, so the map stays small even if no node
// reads the set.
func (s *addressSet) recordMembershipChange(m netpolicy.Member) {
	if _, ok := s.changedMembers[m]; ok {
		delete(s.changedMembers, m)
		return
	}
	if s.changedMembers == nil {
		s.changedMembers = map[netpolicy.Member]struct{}{}
	}
	s.changedMembers[m] = struct{}{}
}
