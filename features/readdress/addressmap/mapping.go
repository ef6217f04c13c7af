// Package addressmap translates old IP addresses to new ones for `controld readdress`. It holds what controld and noded
// share: the mapping, the editing of configuration files, and the request that updates a node.
package addressmap

import (
	"fmt"
	"math/big"
	"net/netip"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/api/pool"
)

// MaxRules is the largest number of rules in a Mapping.
const MaxRules = 1000

// Rule maps each address of From to the address at the same offset in To. Its text form is OLD=NEW.
type Rule struct{ From, To pool.Range }

func (r Rule) String() string { return formatRange(r.From) + "=" + formatRange(r.To) }

// MarshalText implements encoding.TextMarshaler.
func (r Rule) MarshalText() ([]byte, error) { return []byte(r.String()), nil }

// UnmarshalText parses OLD=NEW, where both sides are addresses, CIDRs or ranges of the same family and size.
func (r *Rule) UnmarshalText(text []byte) (err error) {
	from, to, ok := strings.Cut(string(text), "=")
	if !ok {
		return fmt.Errorf("%q is not a mapping: write OLD=NEW, such as 192.0.2.0/24=198.51.100.0/24 or 192.0.2.13=192.0.2.23", text)
	}
	if r.From, err = parseSide(from); err != nil {
		return err
	}
	if r.To, err = parseSide(to); err != nil {
		return err
	}
	switch {
	case r.From.First.BitLen() != r.To.First.BitLen():
		return fmt.Errorf("%s mixes IPv4 and IPv6: an address cannot change its IP family", r)
	case distance(r.From.First, r.From.Last).Cmp(distance(r.To.First, r.To.Last)) != 0:
		return fmt.Errorf("the two sides of %s differ in size: map only the part that is in use, with CIDRs or ranges of equal size", r)
	}
	return nil
}

func parseSide(text string) (pool.Range, error) {
	if p, err := netip.ParsePrefix(strings.TrimSpace(text)); err == nil && p != p.Masked() {
		return pool.Range{}, fmt.Errorf("%s is ambiguous: write %s for the address, or %s for the subnet", p, p.Addr(), p.Masked())
	}
	return pool.ParseRange(text)
}

func (r Rule) translate(a netip.Addr) netip.Addr {
	sum := new(big.Int).Add(toInt(r.To.First), distance(r.From.First, a))
	translated, _ := netip.AddrFromSlice(sum.FillBytes(make([]byte, a.BitLen()/8))) // The length is 4 or 16.
	return translated
}

// Mapping is a list of rules, in which a narrower rule precedes and overrides a wider one. No address is both old and
// new, so applying a Mapping twice has the same effect as applying it once.
type Mapping []Rule

// Parse validates rules of the form OLD=NEW. The result does not depend on their order.
func Parse(rules []string) (Mapping, error) {
	if len(rules) == 0 || len(rules) > MaxRules {
		return nil, fmt.Errorf("got %d mappings, but 1 to %d are allowed: use CIDRs or ranges for many hosts", len(rules), MaxRules)
	}
	m := make(Mapping, len(rules))
	for i, text := range rules {
		if err := m[i].UnmarshalText([]byte(text)); err != nil {
			return nil, err
		}
	}
	m = m.sorted()
	for i, a := range m {
		for j, b := range m {
			if overlaps(a.To, b.From) {
				return nil, fmt.Errorf("%s is new and overlaps the old %s: to swap or shift addresses, move to unused addresses first", formatRange(a.To), formatRange(b.From))
			}
			if i < j && overlaps(a.From, b.From) && (a.From == b.From || !covers(b.From, a.From)) {
				return nil, fmt.Errorf("%s and %s contradict each other: remove or narrow one of them", a, b)
			}
		}
	}
	return m, nil
}

// sorted puts narrower rules first and removes duplicates, in place.
func (m Mapping) sorted() Mapping {
	slices.SortFunc(m, func(a, b Rule) int {
		if order := distance(a.From.First, a.From.Last).Cmp(distance(b.From.First, b.From.Last)); order != 0 {
			return order
		}
		return a.From.First.Compare(b.From.First)
	})
	return slices.Compact(m)
}

// Reverse swaps OLD and NEW in each rule.
func (m Mapping) Reverse() (reverse Mapping) {
	for _, r := range m {
		reverse = append(reverse, Rule{From: r.To, To: r.From})
	}
	return reverse.sorted()
}

// ReverseExceptions returns the rules that must precede those of Reverse to restore the given addresses and ranges. They
// are needed for one that is in a new range already, and where two rules have the same new range.
func (m Mapping) ReverseExceptions(inUse []string) (exceptions Mapping) {
	reverse := m.Reverse()
	for _, text := range inUse {
		var rule Rule
		if rule.UnmarshalText([]byte(m.Translate(text)+"="+text)) == nil && reverse.Translate(rule.From.String()) != rule.To.String() {
			exceptions = append(exceptions, rule)
		}
	}
	return exceptions.sorted()
}

// Strings returns the rules as Parse reads them.
func (m Mapping) Strings() (rules []string) {
	for _, r := range m {
		rules = append(rules, r.String())
	}
	return rules
}

// Translate translates an address, a CIDR or a range. It returns any other text unchanged, and also a CIDR or range that
// no single rule covers. A CIDR becomes a range if its new addresses are not aligned.
func (m Mapping) Translate(text string) string {
	old, err := pool.ParseRange(text)
	i := slices.IndexFunc(m, func(r Rule) bool { return covers(r.From, old) })
	if err != nil || i < 0 {
		return text
	}
	translated := pool.Range{First: m[i].translate(old.First), Last: m[i].translate(old.Last)}
	if prefix, ok := asPrefix(translated); ok && strings.Contains(text, "/") {
		return prefix.String()
	}
	return translated.String()
}

// Candidates returns text, followed by everything that it can have become through the mappings, which are oldest first.
func Candidates(mappings []Mapping, text string) []string {
	all := []string{text}
	for _, m := range mappings {
		for _, known := range all {
			if next := m.Translate(known); !slices.Contains(all, next) {
				all = append(all, next)
			}
		}
	}
	return all
}

// Resolve returns the first of the Candidates that is, or as a CIDR contains, one of the current addresses. If there is
// none, it returns text. A setting that still works is therefore never changed.
func Resolve(mappings []Mapping, text string, current []netip.Addr) string {
	for _, candidate := range Candidates(mappings, text) {
		if r, err := pool.ParseRange(candidate); err == nil && !strings.Contains(candidate, "-") && slices.ContainsFunc(current, r.Contains) {
			return candidate
		}
	}
	return text
}

// EachInList applies translate to the items of a comma-separated list.
func EachInList(list string, translate func(string) string) string {
	items := strings.Split(list, ",")
	for i := range items {
		items[i] = translate(items[i])
	}
	return strings.Join(items, ",")
}

func toInt(a netip.Addr) *big.Int { return new(big.Int).SetBytes(a.AsSlice()) }

func distance(from, to netip.Addr) *big.Int { return new(big.Int).Sub(toInt(to), toInt(from)) }

func covers(outer, inner pool.Range) bool {
	return outer.Contains(inner.First) && outer.Contains(inner.Last)
}

func overlaps(a, b pool.Range) bool { return a.Contains(b.First) || b.Contains(a.First) }

// asPrefix returns the CIDR that has exactly the addresses of r, if there is one.
func asPrefix(r pool.Range) (netip.Prefix, bool) {
	prefix := netip.PrefixFrom(r.First, r.First.BitLen()-distance(r.First, r.Last).BitLen())
	return prefix, prefix == prefix.Masked() && !prefix.Contains(r.Last.Next())
}

func formatRange(r pool.Range) string {
	if prefix, ok := asPrefix(r); ok && !prefix.IsSingleIP() {
		return prefix.String()
	}
	return r.String()
}
