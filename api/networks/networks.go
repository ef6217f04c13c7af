// Package networks represents the pod and Service CIDRs of a single-stack or dual-stack cluster.
//
// `controld init` sets them, the sealed cluster document in the store records them, and nodes fetch them from any peer
// at Path. A single-stack cluster can add the other IP family, and a pod network can be replaced by one that contains it.
package networks

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// Path is the URL path at which every peer serves Networks as JSON to nodes.
const Path = "/tripod/v1/networks"

// Family is IPv4 or IPv6, spelt as Kubernetes does.
type Family string

// The families.
const (
	IPv4 Family = "IPv4"
	IPv6 Family = "IPv6"
)

// FamilyOf returns the IP family of an address.
func FamilyOf(a netip.Addr) Family {
	if a.Unmap().Is4() {
		return IPv4
	}
	return IPv6
}

// ParseFamily parses the name of an IP family, ignoring case.
func ParseFamily(s string) (Family, error) {
	for _, f := range []Family{IPv4, IPv6} {
		if strings.EqualFold(strings.TrimSpace(s), string(f)) {
			return f, nil
		}
	}
	return "", fmt.Errorf("%q is not an IP family: write ipv4 or ipv6", s)
}

// Other returns the opposite IP family.
func (f Family) Other() Family {
	if f == IPv4 {
		return IPv6
	}
	return IPv4
}

// Ranges holds at most one CIDR per IP family, with the primary family first.
type Ranges []netip.Prefix

// ParseRanges parses one CIDR or two separated by a comma. An empty string yields nil.
func ParseRanges(s string) (Ranges, error) {
	if strings.TrimSpace(s) == "" {
		return nil, nil
	}
	var out Ranges
	for item := range strings.SplitSeq(s, ",") {
		p, err := netip.ParsePrefix(strings.TrimSpace(item))
		if err != nil || p.Addr().Is4In6() {
			return nil, fmt.Errorf("%q is not an address range such as %s or %s", item, Default(IPv4).Pods, Default(IPv6).Pods)
		}
		if f := FamilyOf(p.Addr()); out.Of(f).IsValid() {
			return nil, fmt.Errorf("%q has two ranges of %s: give one of each family at most", s, f)
		}
		out = append(out, p.Masked())
	}
	return out, nil
}

// String returns the form that ParseRanges accepts.
func (r Ranges) String() string {
	items := make([]string, len(r))
	for i, p := range r {
		items[i] = p.String()
	}
	return strings.Join(items, ",")
}

// Of returns the CIDR of an IP family, or an invalid prefix if there is none.
func (r Ranges) Of(f Family) netip.Prefix {
	for _, p := range r {
		if FamilyOf(p.Addr()) == f {
			return p
		}
	}
	return netip.Prefix{}
}

// Contains reports whether one of the CIDRs contains the address.
func (r Ranges) Contains(a netip.Addr) bool { return r.Of(FamilyOf(a)).Contains(a.Unmap()) }

// Networks holds a cluster's pod and Service CIDRs. Treat the slices as immutable.
type Networks struct {
	Pods     Ranges `json:"pods"`
	Services Ranges `json:"services"`
}

// Default returns the default CIDRs for the given IP families.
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

// Parse parses the pod and Service CIDRs with ParseRanges.
func Parse(pods, services string) (n Networks, err error) {
	if n.Services, err = ParseRanges(services); err != nil {
		return n, fmt.Errorf("service CIDR: %w", err)
	}
	if n.Pods, err = ParseRanges(pods); err != nil {
		return n, fmt.Errorf("cluster CIDR: %w", err)
	}
	return n, nil
}

// CheckComplete returns an error if the pod or Service CIDR is missing. First requires complete Networks.
func (n Networks) CheckComplete() error {
	if len(n.Pods) == 0 || len(n.Services) == 0 || slices.Contains(n.All(), netip.Prefix{}) {
		return errors.New("the pod CIDR or the service CIDR is missing")
	}
	return nil
}

func (n Networks) String() string { return fmt.Sprintf("pods %s, services %s", n.Pods, n.Services) }

// All lists every range.
func (n Networks) All() []netip.Prefix { return slices.Concat(n.Pods, n.Services) }

// First returns the primary IP family, which the peers and cluster DNS use and which is the default for Services.
func (n Networks) First() Family { return FamilyOf(n.Services[0].Addr()) }

// Has reports whether n has a CIDR of an IP family.
func (n Networks) Has(f Family) bool { return n.Pods.Of(f).IsValid() || n.Services.Of(f).IsValid() }

// Equal reports whether o has the same CIDRs in the same order.
func (n Networks) Equal(o Networks) bool {
	return slices.Equal(n.Pods, o.Pods) && slices.Equal(n.Services, o.Services)
}

// With returns n with each CIDR replaced by the override of the same IP family. Overrides of families that n lacks are
// ignored.
func (n Networks) With(overrides Networks) Networks {
	replace := func(base, by Ranges) Ranges {
		out := slices.Clone(base)
		for i, p := range out {
			if o := by.Of(FamilyOf(p.Addr())); o.IsValid() {
				out[i] = o
			}
		}
		return out
	}
	return Networks{replace(n.Pods, overrides.Pods), replace(n.Services, overrides.Services)}
}

// BlockBits returns the prefix length of each node's pod CIDR within a cluster CIDR.
func BlockBits(pods netip.Prefix) int {
	if pods.Addr().Is4() {
		return 24
	}
	return 64
}

// DNS returns the cluster DNS address, by convention the tenth address of the primary service CIDR. It is invalid if
// the CIDR is too small.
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
