package networks

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
)

// Covers reports whether one of the CIDRs contains all of p.
func (r Ranges) Covers(p netip.Prefix) bool {
	return slices.ContainsFunc(r, func(outer netip.Prefix) bool { return outer.Bits() <= p.Bits() && outer.Overlaps(p) })
}

// NodeCapacity returns the number of nodes for which every pod network has a pod CIDR.
func (n Networks) NodeCapacity() int {
	bits := 16
	for _, p := range n.Pods {
		bits = min(bits, max(0, BlockBits(p)-p.Bits()))
	}
	return 1 << bits
}

// ExpandPods returns n with the given pod networks, each of which must contain the current one of its IP family.
func (n Networks) ExpandPods(pods Ranges) (Networks, error) {
	if len(pods) == 0 {
		return n, errors.New("specify the new pod network, such as 10.240.0.0/12")
	}
	expanded := n
	for _, p := range pods {
		f := FamilyOf(p.Addr())
		current, larger := n.Pods.Of(f), Ranges{p.Masked()}
		if !current.IsValid() {
			return n, fmt.Errorf("the cluster has no %s pod network: add that IP family with `controld networks add`", f)
		}
		if !larger.Covers(current) {
			doubled := netip.PrefixFrom(current.Addr(), current.Bits()-1).Masked()
			return n, fmt.Errorf("%s does not contain the current pod network %s, in which pods keep their addresses: choose a range that does, such as %s", p, current, doubled)
		}
		expanded = expanded.With(Networks{Pods: larger})
	}
	if err := expanded.validateCIDRs(); err != nil {
		return n, err
	}
	return expanded, nil
}

// Union combines two versions of a cluster's networks: it has all IP families of both, and the larger pod network of each.
// Networks only grow, so the result is at least as new as either, even after a restore. If o is not a version of the same
// networks, Union returns n.
func (n Networks) Union(o Networks) Networks {
	if len(n.Pods) != len(n.Services) || len(o.Pods) != len(o.Services) {
		return n
	}
	union := Networks{slices.Clone(n.Pods), slices.Clone(n.Services)}
	for i, pods := range o.Pods {
		switch {
		case i >= len(n.Pods):
			union.Pods, union.Services = append(union.Pods, pods), append(union.Services, o.Services[i])
		case n.Services[i] != o.Services[i] || !n.Pods[i].Overlaps(pods):
			return n
		case pods.Bits() < n.Pods[i].Bits():
			union.Pods[i] = pods
		}
	}
	return union
}
