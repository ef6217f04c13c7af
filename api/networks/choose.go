package networks

import (
	"fmt"
	"net/netip"
	"slices"
)

// Choose returns the CIDRs of a new cluster whose peers use the IP family primary: the requested ones, and defaults for
// the rest. The cluster is dual-stack if dualStack is true or CIDRs of both families are requested.
func Choose(primary Family, dualStack bool, requested Networks) (Networks, error) {
	dualStack = dualStack || len(requested.Pods) == 2 || len(requested.Services) == 2
	for _, r := range []Ranges{requested.Pods, requested.Services} {
		if len(r) > 0 && FamilyOf(r[0].Addr()) != primary && (len(r) == 2 || !dualStack) {
			return Networks{}, fmt.Errorf("the peers use %s, which makes it the cluster's primary IP family, but %s begins with %s: list the CIDR for %[1]s first, or pass an %[3]s address to --advertise", primary, r, primary.Other())
		}
	}
	n := Default(primary)
	if dualStack {
		n = Default(primary, primary.Other())
	}
	n = n.With(requested)
	return n, n.validateCIDRs()
}

// AddFamily returns n with the requested or default CIDRs of an IP family added. If n already has them, it is returned
// unchanged.
func (n Networks) AddFamily(f Family, requested Networks) (Networks, error) {
	if requested.Has(f.Other()) {
		return n, fmt.Errorf("specify only CIDRs of %s, the IP family being added", f)
	}
	if n.Has(f) {
		if !n.With(requested).Equal(n) {
			return n, fmt.Errorf("the cluster already has %s (%s), and its CIDRs cannot change; to add Service addresses, create a ServiceCIDR object, and to add pod addresses, run `controld networks expand`", f, n)
		}
		return n, nil
	}
	more := Default(f).With(requested)
	if err := more.validateCIDRs(); err != nil {
		return n, err
	}
	return Networks{slices.Concat(n.Pods, more.Pods), slices.Concat(n.Services, more.Services)}, nil
}

// validateCIDRs rejects CIDRs with which the API server would not start or nodes would get no pod CIDR.
func (n Networks) validateCIDRs() error {
	for _, p := range n.All() {
		if !p.Addr().IsGlobalUnicast() {
			return fmt.Errorf("%s is not a routable unicast range: choose a private range, as in %s", p, Default(FamilyOf(p.Addr())))
		}
	}
	for i, pods := range n.Pods {
		services, block := n.Services[i], BlockBits(pods)
		switch {
		case pods.Bits() > block:
			return fmt.Errorf("the cluster CIDR %s is too small: each node takes a /%d of it", pods, block)
		case pods.Bits() < block-16:
			return fmt.Errorf("the cluster CIDR %s is too large: the maximum is a /%d, which has room for 65536 nodes", pods, block-16)
		case services.Addr().BitLen()-services.Bits() < 3:
			return fmt.Errorf("the service CIDR %s is too small: Kubernetes requires at least 8 addresses", services)
		case services.Addr().Is6() && services.Bits() < 64:
			return fmt.Errorf("the service CIDR %s is too large: Kubernetes allows a /64 at most", services)
		case pods.Overlaps(services):
			return fmt.Errorf("the service CIDR %s and the cluster CIDR %s overlap", services, pods)
		}
	}
	return nil
}

// CheckOverlap returns an error if any CIDR overlaps used. what describes used in the error.
func (n Networks) CheckOverlap(what string, used netip.Prefix) error {
	for _, p := range n.All() {
		if p.Overlaps(used) {
			return fmt.Errorf("%s overlaps %s, %s: choose other ranges with --service-cidr and --cluster-cidr", p, used, what)
		}
	}
	return nil
}

// Secondary returns the CIDRs of the secondary IP family, which are empty in a single-stack cluster.
func (n Networks) Secondary() Networks { return Networks{n.Pods[1:], n.Services[1:]} }
