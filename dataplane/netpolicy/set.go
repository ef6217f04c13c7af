package netpolicy

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// Member is an element of a Set.
type Member struct {
	Addr     netip.Addr
	Protocol uint8 // 0 for an address without a port
	Port     uint16
}

// String is ADDRESS, or ADDRESS:PORT/PROTOCOL with the protocol's number.
func (m Member) String() string {
	if m.Protocol == 0 {
		return m.Addr.String()
	}
	return netip.AddrPortFrom(m.Addr, m.Port).String() + "/" + strconv.Itoa(int(m.Protocol))
}

// MarshalText returns the same form as String.
func (m Member) MarshalText() ([]byte, error) { return []byte(m.String()), nil }

// UnmarshalText reads String's form.
func (m *Member) UnmarshalText(b []byte) error {
	at, proto, hasPort := strings.Cut(string(b), "/")
	var err error
	if !hasPort {
		m.Addr, err = netip.ParseAddr(at)
		return err
	}
	ap, err := netip.ParseAddrPort(at)
	if err != nil {
		return err
	}
	n, err := strconv.ParseUint(proto, 10, 8)
	*m = Member{Addr: ap.Addr(), Protocol: uint8(n), Port: ap.Port()}
	return err
}

func (m Member) compare(o Member) int {
	if c := m.Addr.Compare(o.Addr); c != 0 {
		return c
	}
	return int(m.Protocol)<<16 + int(m.Port) - int(o.Protocol)<<16 - int(o.Port)
}

// membersPerSortedRun is the size of the pieces into which a run is split once it exceeds twice this size.
const membersPerSortedRun = 64

// Set is a set of addresses, or of addresses with protocol and port. It is immutable; nil is empty.
//
// The members are sorted and stored in chunks called runs. A new version of a Set shares the unchanged runs, so neither
// building it nor diffing it visits their members.
type Set struct{ runs [][]Member }

// SetChange lists the members added to and removed from a set. A set that did not exist starts empty.
type SetChange struct {
	Add    []Member `json:"add,omitempty"`
	Remove []Member `json:"remove,omitempty"`
}

// NewSet makes a Set.
func NewSet(members ...Member) *Set { return (*Set)(nil).After(SetChange{Add: members}) }

func (s *Set) sortedRuns() [][]Member {
	if s == nil {
		return nil
	}
	return s.runs
}

// Members returns the members in sorted order.
func (s *Set) Members() []Member { return slices.Concat(s.sortedRuns()...) }

// Has says whether m is a member.
func (s *Set) Has(m Member) bool {
	runs := s.sortedRuns()
	i, _ := slices.BinarySearchFunc(runs, m, func(run []Member, m Member) int { return run[len(run)-1].compare(m) })
	return i < len(runs) && sortedContains(runs[i], m)
}

func sortedContains(sorted []Member, m Member) bool {
	_, ok := slices.BinarySearchFunc(sorted, m, Member.compare)
	return ok
}

// After returns a new Set with the change applied. A member that is both removed and added is kept.
func (s *Set) After(c SetChange) *Set {
	add, remove := slices.SortedFunc(slices.Values(c.Add), Member.compare), slices.SortedFunc(slices.Values(c.Remove), Member.compare)
	runs := s.sortedRuns()
	if len(runs) == 0 {
		runs = [][]Member{nil}
	}
	out := &Set{runs: make([][]Member, 0, len(runs))}
	for i, run := range runs {
		a, r := len(add), len(remove) // number of additions and removals that fall into this run
		if i+1 < len(runs) {
			a, _ = slices.BinarySearchFunc(add, runs[i+1][0], Member.compare)
			r, _ = slices.BinarySearchFunc(remove, runs[i+1][0], Member.compare)
		}
		if a+r > 0 {
			run = append(slices.DeleteFunc(slices.Clone(run), func(m Member) bool { return sortedContains(remove[:r], m) }), add[:a]...)
			slices.SortFunc(run, Member.compare)
			run, add, remove = slices.Compact(run), add[a:], remove[r:]
		}
		if len(run) > 2*membersPerSortedRun {
			out.runs = slices.AppendSeq(out.runs, slices.Chunk(run, membersPerSortedRun))
		} else if len(run) > 0 {
			out.runs = append(out.runs, run)
		}
	}
	return out
}

// Since returns the change that turns was into s.
func (s *Set) Since(was *Set) (c SetChange) {
	olds, news := was.sortedRuns(), s.sortedRuns()
	var old, now []Member // the unprocessed rest of each set's current run
	for {
		if len(old) == 0 && len(olds) > 0 {
			old, olds = olds[0], olds[1:]
		}
		if len(now) == 0 && len(news) > 0 {
			now, news = news[0], news[1:]
		}
		switch {
		case len(old)+len(now) == 0:
			return c
		case len(old) == 0, len(now) == 0:
			c.Remove, c.Add, old, now = append(c.Remove, old...), append(c.Add, now...), nil, nil
		case &old[0] == &now[0]:
			old, now = nil, nil
		case old[0] == now[0]:
			old, now = old[1:], now[1:]
		case old[0].compare(now[0]) < 0:
			c.Remove, old = append(c.Remove, old[0]), old[1:]
		default:
			c.Add, now = append(c.Add, now[0]), now[1:]
		}
	}
}

// MarshalJSON writes the members in order. An empty Set is not null, which would be read as no Set.
func (s *Set) MarshalJSON() ([]byte, error) {
	if len(s.runs) == 0 {
		return []byte("[]"), nil
	}
	return json.Marshal(s.Members())
}

// UnmarshalJSON reads a list of members.
func (s *Set) UnmarshalJSON(b []byte) error {
	var list []Member
	if err := json.Unmarshal(b, &list); err != nil {
		return fmt.Errorf("read a set of addresses: %w", err)
	}
	*s = *NewSet(list...)
	return nil
}
