package rules

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/dataplane/netpolicy"
	"github.com/tripod-cluster/tripod/dataplane/netrules"
)

// unionSet is an nftables set with the members of one or more State sets. It is updated element by element.
type unionSet struct {
	sourceSetNames []string
	sourceSets     []*netpolicy.Set // the versions of the State sets that it currently reflects
	set            *netrules.Set
}

// addUnionSet adds the union of the named sets and returns its nftables name. A set that the State lacks counts as empty.
func (b *builder) addUnionSet(names []string, key ...netrules.Datatype) string {
	name := "set-" + shortHash(strings.Join(names, "\n"))
	u := b.planner.unionSets[name]
	if u == nil {
		u = &unionSet{sourceSetNames: names, sourceSets: make([]*netpolicy.Set, len(names)), set: &netrules.Set{Key: key, Elements: map[string]string{}}}
	}
	b.planner.unionSets[name], b.currentChainSets[name] = u, u.set
	return name
}

// syncUnionSet updates a union's elements to match a State.
func (p *Planner) syncUnionSet(u *unionSet, s *netpolicy.State) {
	for i, name := range u.sourceSetNames {
		now := s.Sets[name]
		if now == u.sourceSets[i] {
			continue
		}
		change := now.Since(u.sourceSets[i])
		u.sourceSets[i] = now
		for _, m := range change.Add {
			p.setUnionMembership(u, m, true)
		}
		for _, m := range change.Remove {
			p.setUnionMembership(u, m, slices.ContainsFunc(u.sourceSets, func(other *netpolicy.Set) bool { return other.Has(m) }))
		}
	}
}

func (p *Planner) setUnionMembership(u *unionSet, m netpolicy.Member, in bool) {
	if !p.inFamily(m.Addr) {
		return
	}
	key := m.Addr.AsSlice()
	if m.Protocol != 0 {
		key = append(key, m.Protocol, 0, 0, 0, byte(m.Port>>8), byte(m.Port), 0, 0)
	}
	u.set.Put(string(key), in)
}

// addRangeSet adds an interval set for the blocks. It is named by a hash of its content, so it never changes.
func (b *builder) addRangeSet(blocks []netpolicy.Block) string {
	ranges := netpolicy.Ranges(blocks, b.planner.Family == netrules.IPv4)
	if len(ranges) == 0 {
		return ""
	}
	name := "range-" + shortHash(fmt.Sprint(ranges))
	if b.currentChainSets[name] == nil {
		set := &netrules.Set{Key: []netrules.Datatype{b.planner.addrType()}, Interval: true, Elements: map[string]string{}}
		for _, r := range ranges {
			set.Elements[string(r.First.AsSlice())] = string(r.Last.AsSlice())
		}
		b.currentChainSets[name] = set
	}
	return name
}

func shortHash(s string) string {
	h := sha256.Sum256([]byte(s))
	return hex.EncodeToString(h[:8])
}
