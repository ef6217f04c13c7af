package netpolicy

import (
	"encoding/json"
	"errors"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"
)

func member(n int) Member {
	return Member{Addr: netip.AddrFrom4([4]byte{10, byte(n >> 16), byte(n >> 8), byte(n)})}
}

func TestSet_MatchesMapModel(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 14))
	some := func() (out []Member) {
		first := r.IntN(1000)
		for i := range r.IntN(1 << r.IntN(10)) {
			out = append(out, member(first+i-r.IntN(2)))
		}
		return out
	}
	without := func(a, b map[Member]bool) []Member {
		return slices.DeleteFunc(slices.SortedFunc(maps.Keys(a), Member.compare), func(m Member) bool { return b[m] })
	}
	sets, plain := []*Set{nil}, []map[Member]bool{{}}
	for i := range 500 {
		c := SetChange{Add: some(), Remove: some()}
		s, want := sets[i].After(c), maps.Clone(plain[i])
		for _, m := range c.Remove {
			delete(want, m)
		}
		for _, m := range c.Add {
			want[m] = true
		}
		sets, plain = append(sets, s), append(plain, want)
		for n := range 1600 {
			if m := member(n); s.Has(m) != want[m] {
				t.Fatalf("version %d: Has(%s) = %v, want %v", i, m, s.Has(m), want[m])
			}
		}
		for _, k := range []int{0, i, r.IntN(i + 1)} {
			if d := s.Since(sets[k]); !slices.Equal(d.Add, without(want, plain[k])) || !slices.Equal(d.Remove, without(plain[k], want)) {
				t.Fatalf("wrong diff from version %d to %d: %+v", k, i+1, d)
			}
		}
	}
}

func TestSet_EmptyJSONRoundTrip(t *testing.T) {
	var read State
	b, err := json.Marshal(State{Sets: map[string]*Set{"none": NewSet()}})
	if err := errors.Join(err, json.Unmarshal(b, &read)); err != nil || read.Sets["none"] == nil {
		t.Errorf("got JSON %s, error %v; want the empty set preserved", b, err)
	}
}

// BenchmarkDiffFor1000Nodes adds one pod to a set of 30,000 that every node's policies refer to.
func BenchmarkDiffFor1000Nodes(b *testing.B) {
	var all []Member
	for n := range 30000 {
		all = append(all, member(2*n))
	}
	was := &State{Sets: map[string]*Set{"all": NewSet(all...)}}
	for b.Loop() {
		now := was.After(&Update{Sets: map[string]*SetChange{"all": {Add: []Member{member(30001)}}}})
		for range 1000 {
			Diff(was, now)
		}
	}
}
