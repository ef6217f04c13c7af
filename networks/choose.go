package networks

import (
	"fmt"
	"net/netip"
	"slices"
)

// Choose returns the networks of a new cluster whose peers have addresses of the family first: what is asked for, and the
// defaults for the rest. It has the other family too where both says so, or where ranges of both are asked for.
func Choose(first Family, both bool, asked Networks) (Networks, error) {
	both = both || len(asked.Pods) == 2 || len(asked.Services) == 2
	for _, r := range []Ranges{asked.Pods, asked.Services} {
		if len(r) > 0 && FamilyOf(r[0].Addr()) != first && (len(r) == 2 || !both) {
			return Networks{}, fmt.Errorf("the peers reach each other by %s, and so that is the cluster's first family, but %s begins with %s: name a range of %[1]s first, or give an address of %[3]s with --advertise", first, r, first.Other())
		}
	}
	n := Default(first)
	if both {
		n = Default(first, first.Other())
	}
	n = n.With(asked)
	return n, n.check()
}

// Gain returns n with a family: the ranges that are asked for, or the defaults. Where n has those already, it is n.
func (n Networks) Gain(f Family, asked Networks) (Networks, error) {
	if asked.Has(f.Other()) {
		return n, fmt.Errorf("give only the ranges of %s, which is to be added", f)
	}
	if n.Has(f) {
		if !n.With(asked).Equal(n) {
			return n, fmt.Errorf("the cluster has %s already (%s), and its ranges cannot change; more addresses for Services are a ServiceCIDR object", f, n)
		}
		return n, nil
	}
	more := Default(f).With(asked)
	if err := more.check(); err != nil {
		return n, err
	}
	return Networks{slices.Concat(n.Pods, more.Pods), slices.Concat(n.Services, more.Services)}, nil
}

// check refuses ranges with which the API would not start, or nodes would get no block.
func (n Networks) check() error {
	for _, p := range n.All() {
		if !p.Addr().IsGlobalUnicast() {
			return fmt.Errorf("%s is not a range of addresses that hosts route: choose a private one, as in %s", p, Default(FamilyOf(p.Addr())))
		}
	}
	for i, pods := range n.Pods {
		services, block := n.Services[i], BlockBits(pods)
		switch {
		case pods.Bits() > block:
			return fmt.Errorf("the cluster CIDR %s is too small: each node takes a /%d of it", pods, block)
		case pods.Bits() < block-16:
			return fmt.Errorf("the cluster CIDR %s is too large: a /%d has room for 65536 nodes, and is the most", pods, block-16)
		case services.Addr().BitLen()-services.Bits() < 3:
			return fmt.Errorf("the service CIDR %s is too small: Kubernetes wants 8 addresses at least", services)
		case services.Addr().Is6() && services.Bits() < 64:
			return fmt.Errorf("the service CIDR %s is too large: Kubernetes takes a /64 at most", services)
		case pods.Overlaps(services):
			return fmt.Errorf("the service CIDR %s and the cluster CIDR %s overlap", services, pods)
		}
	}
	return nil
}

// Apart refuses ranges that overlap one that something else has, which what names.
func (n Networks) Apart(what string, used netip.Prefix) error {
	for _, p := range n.All() {
		if p.Overlaps(used) {
			return fmt.Errorf("%s overlaps %s, %s: choose other ranges with --service-cidr and --cluster-cidr", p, used, what)
		}
	}
	return nil
}

// Gained are the ranges of the second family; none where there is only one.
func (n Networks) Gained() Networks { return Networks{n.Pods[1:], n.Services[1:]} }
