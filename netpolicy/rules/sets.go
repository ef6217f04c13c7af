package rules

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/netpolicy"
	"github.com/tripod-cluster/tripod/netrules"
)

// union is an nftables set with the members of one or more State sets. It is updated element by element.
type union struct {
	names    []string
	versions []*netpolicy.Set // the versions of the State sets that it currently reflects
	set      *netrules.Set
}

// addUnion adds the union of the named sets and returns its nftables name. A set that the State lacks counts as empty.
func (b *builder) addUnion(names []string, key ...netrules.Datatype) string {
	name := "set-" + digest(strings.Join(names, "\n"))
	u := b.p.unions[name]
	if u == nil {
		u = &union{names: names, versions: make([]*netpolicy.Set, len(names)), set: &netrules.Set{Key: key, Elements: map[string]string{}}}
	}
	b.p.unions[name], b.sets[name] = u, u.set
	return name
}

// syncUnion updates a union's elements to match a State.
func (p *Planner) syncUnion(u *union, s *netpolicy.State) {
	for i, name := range u.names {
		now := s.Sets[name]
		if now == u.versions[i] {
			continue
		}
		change := now.Since(u.versions[i])
		u.versions[i] = now
		for _, m := range change.Add {
			p.setElement(u, m, true)
		}
		for _, m := range change.Remove {
			p.setElement(u, m, slices.ContainsFunc(u.versions, func(other *netpolicy.Set) bool { return other.Has(m) }))
		}
	}
}

func (p *Planner) setElement(u *union, m netpolicy.Member, in bool) {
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
	ranges := netpolicy.Ranges(blocks, b.p.Family == netrules.IPv4)
	if len(ranges) == 0 {
		return ""
	}
	name := "range-" + digest(fmt.Sprint(ranges))
	if b.sets[name] == nil {
		set := &netrules.Set{Key: []netrules.Datatype{b.p.addrType()}, Interval: true, Elements: map[string]string{}}
		for _, r := range ranges {
			set.Elements[string(r.First.AsSlice())] = string(r.Last.AsSlice())
		}
		b.sets[name] = set
	}
	return name
}

func digest(s string) string {
	h := sha256.Sum256([]byte(s))
	return hex.EncodeToString(h[:8])
}
