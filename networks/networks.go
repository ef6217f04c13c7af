// Package networks is the address ranges of a cluster: those of its pods and of its Services, of one family or both.
//
// `controld init` sets them, the sealed document in the store has them, and nodes ask any peer at Path. They only grow:
// a cluster of one family may gain the other one, and what it has stays.
package networks

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// Path is where the API of every peer answers a GET of a node with Networks as JSON.
const Path = "/tripod/v1/networks"

// Family is IPv4 or IPv6, spelt as Kubernetes does.
type Family string

// The families.
const (
	IPv4 Family = "IPv4"
	IPv6 Family = "IPv6"
)

// FamilyOf is an address's.
func FamilyOf(a netip.Addr) Family {
	if a.Unmap().Is4() {
		return IPv4
	}
	return IPv6
}

// ParseFamily reads a family's name in any case.
func ParseFamily(s string) (Family, error) {
	for _, f := range []Family{IPv4, IPv6} {
		if strings.EqualFold(strings.TrimSpace(s), string(f)) {
			return f, nil
		}
	}
	return "", fmt.Errorf("%q is no family of addresses: write ipv4 or ipv6", s)
}

// Other is the family that f is not.
func (f Family) Other() Family {
	if f == IPv4 {
		return IPv6
	}
	return IPv4
}

// Ranges are at most one range of each family, the cluster's first family first.
type Ranges []netip.Prefix

// ParseRanges reads one range, or two with a comma between them. Empty text is none.
func ParseRanges(s string) (Ranges, error) {
	if strings.TrimSpace(s) == "" {
		return nil, nil
	}
	var out Ranges
	for word := range strings.SplitSeq(s, ",") {
		p, err := netip.ParsePrefix(strings.TrimSpace(word))
		if err != nil || p.Addr().Is4In6() {
			return nil, fmt.Errorf("%q is not an address range such as %s or %s", word, Default(IPv4).Pods, Default(IPv6).Pods)
		}
		if f := FamilyOf(p.Addr()); out.Of(f).IsValid() {
			return nil, fmt.Errorf("%q has two ranges of %s: give one of each family at most", s, f)
		}
		out = append(out, p.Masked())
	}
	return out, nil
}

// String is what ParseRanges reads.
func (r Ranges) String() string {
	words := make([]string, len(r))
	for i, p := range r {
		words[i] = p.String()
	}
	return strings.Join(words, ",")
}

// Of is the range of a family; invalid where there is none.
func (r Ranges) Of(f Family) netip.Prefix {
	for _, p := range r {
		if FamilyOf(p.Addr()) == f {
			return p
		}
	}
	return netip.Prefix{}
}

// Contains tells whether an address lies in one of them.
func (r Ranges) Contains(a netip.Addr) bool { return r.Of(FamilyOf(a)).Contains(a.Unmap()) }

// Networks are a cluster's. Treat the slices as immutable.
type Networks struct {
	Pods     Ranges `json:"pods"`
	Services Ranges `json:"services"`
}

// Default is what a cluster of these families has where nobody says otherwise.
func Default(families ...Family) Networks {
	var n Networks
	for _, f := range families {
		pods, services := "10.244.0.0/16", "10.96.0.0/16"
		if f == IPv6 {
			pods, services = "fd00:10:244::/48", "fd00:10:96::/112"
		}
		n.Pods, n.Services = append(n.Pods, netip.MustParsePrefix(pods)), append(n.Services, netip.MustParsePrefix(services))
	}
	return n
}

// Parse reads both as ParseRanges does.
func Parse(pods, services string) (n Networks, err error) {
	if n.Services, err = ParseRanges(services); err != nil {
		return n, fmt.Errorf("service CIDR: %w", err)
	}
	if n.Pods, err = ParseRanges(pods); err != nil {
		return n, fmt.Errorf("cluster CIDR: %w", err)
	}
	return n, nil
}

// Whole says by an error that there is no network of pods, or none of Services. First wants whole Networks.
func (n Networks) Whole() error {
	if len(n.Pods) == 0 || len(n.Services) == 0 || slices.Contains(n.All(), netip.Prefix{}) {
		return errors.New("the network of pods or that of Services is missing")
	}
	return nil
}

func (n Networks) String() string { return fmt.Sprintf("pods %s, services %s", n.Pods, n.Services) }

// All lists every range.
func (n Networks) All() []netip.Prefix { return slices.Concat(n.Pods, n.Services) }

// First is the family of the peers' addresses, of the cluster's DNS, and of a Service that asks for none.
func (n Networks) First() Family { return FamilyOf(n.Services[0].Addr()) }

// Has tells whether there is a range of a family.
func (n Networks) Has(f Family) bool { return n.Pods.Of(f).IsValid() || n.Services.Of(f).IsValid() }

// Equal tells whether o are the same, in the same order.
func (n Networks) Equal(o Networks) bool {
	return slices.Equal(n.Pods, o.Pods) && slices.Equal(n.Services, o.Services)
}

// Extends tells whether n are what o are after they have gained a family.
func (n Networks) Extends(o Networks) bool {
	return len(n.Pods) == 2 && len(n.Services) == 2 && Networks{n.Pods[:1], n.Services[:1]}.Equal(o)
}

// With returns n with each range replaced by that of its family in own. Ranges of other families are left out.
func (n Networks) With(own Networks) Networks {
	replace := func(base, by Ranges) Ranges {
		out := slices.Clone(base)
		for i, p := range out {
			if o := by.Of(FamilyOf(p.Addr())); o.IsValid() {
				out[i] = o
			}
		}
		return out
	}
	return Networks{replace(n.Pods, own.Pods), replace(n.Services, own.Services)}
}

// BlockBits is the length of the prefix that each node takes of a network of pods.
func BlockBits(pods netip.Prefix) int {
	if pods.Addr().Is4() {
		return 24
	}
	return 64
}

// DNS is where the cluster's names are answered: the tenth address of the first network of Services, where operators
// expect it. Invalid: it has none.
func DNS(services netip.Prefix) netip.Addr {
	a := services.Masked().Addr()
	for range 10 {
		a = a.Next()
	}
	if !services.Contains(a) {
		return netip.Addr{}
	}
	return a
}
