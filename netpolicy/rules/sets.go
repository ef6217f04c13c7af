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

// union is a set of the kernel with the members of one or more of the State's. It follows them by element.
type union struct {
	names []string
	of    []*netpolicy.Set // the versions whose members it has
	set   *netrules.Set
}

// union makes one, and returns its name in the kernel. A set that the State lacks is empty.
func (b *builder) union(names []string, key ...netrules.Datatype) string {
	name := "set-" + digest(strings.Join(names, "\n"))
	u := b.p.unions[name]
	if u == nil {
		u = &union{names: names, of: make([]*netpolicy.Set, len(names)), set: &netrules.Set{Key: key, Elements: map[string]string{}}}
	}
	b.p.unions[name], b.sets[name] = u, u.set
	return name
}

// follow brings a union up to a State.
func (p *Planner) follow(u *union, s *netpolicy.State) {
	for i, name := range u.names {
		now := s.Sets[name]
		if now == u.of[i] {
			continue
		}
		change := now.Since(u.of[i])
		u.of[i] = now
		for _, m := range change.Add {
			p.put(u, m, true)
		}
		for _, m := range change.Remove {
			p.put(u, m, slices.ContainsFunc(u.of, func(other *netpolicy.Set) bool { return other.Has(m) }))
		}
	}
}

func (p *Planner) put(u *union, m netpolicy.Member, in bool) {
	if !p.mine(m.Addr) {
		return
	}
	key := m.Addr.AsSlice()
	if m.Protocol != 0 {
		key = append(key, m.Protocol, 0, 0, 0, byte(m.Port>>8), byte(m.Port), 0, 0)
	}
	u.set.Put(string(key), in)
}

// blocks makes a set of ranges, named by what is in it: it never changes.
func (b *builder) blocks(blocks []netpolicy.Block) string {
	ranges := netpolicy.Ranges(blocks, b.p.Family == netrules.IPv4)
	if len(ranges) == 0 {
		return ""
	}
	name := "range-" + digest(fmt.Sprint(ranges))
	if b.sets[name] == nil {
		set := &netrules.Set{Key: []netrules.Datatype{b.p.address()}, Interval: true, Elements: map[string]string{}}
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
