package restore

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/tripod-cluster/tripod/api/pool"
)

// readPoolRanges returns the addresses of all AddressPools.
func (c *Cluster) readPoolRanges(ctx context.Context) (ranges []pool.Range, err error) {
	client, err := c.resource(schema.GroupVersionKind{Group: pool.Group, Kind: "AddressPool"}, "")
	if err == nil {
		err = forEachObject(ctx, client, func(o *object) error {
			addresses, _, _ := unstructured.NestedStringSlice(o.Object, "spec", "addresses")
			for _, address := range addresses {
				if r, err := pool.ParseRange(address); err == nil { // The pool's status reports an invalid range.
					ranges = append(ranges, r)
				}
			}
			return nil
		})
	}
	if err != nil && !meta.IsNoMatchError(err) && !apierrors.IsNotFound(err) {
		return nil, fmt.Errorf("list the AddressPools: %w", err)
	}
	return ranges, nil
}

func allocationsOf(service *object) []pool.Allocation {
	return pool.ParseAllocations(service.GetAnnotations()[pool.GivenKey])
}

func requestedAddresses(service *object) (addresses []netip.Addr) {
	for requested := range strings.SplitSeq(cmp.Or(service.GetAnnotations()[pool.AddressesKey], text(service, "spec", "loadBalancerIP")), ",") {
		if address, err := netip.ParseAddr(strings.TrimSpace(requested)); err == nil {
			addresses = append(addresses, address)
		}
	}
	return addresses
}

// whyUnavailable says why a Service cannot get a load balancer address back, or returns "" if it can.
func (p *planner) whyUnavailable(s *Step, address netip.Addr) string {
	if !slices.ContainsFunc(p.live.poolRanges, func(r pool.Range) bool { return r.Contains(address) }) {
		return "is in no AddressPool now"
	}
	key := s.saved.GetAnnotations()[pool.ShareKey]
	for _, holder := range p.otherHolders(s, address.String()) {
		if key == "" || key != holder.GetAnnotations()[pool.ShareKey] || haveCommonPort(s.saved, holder) {
			return fmt.Sprintf("now belongs to Service %s/%s", holder.GetNamespace(), holder.GetName())
		}
	}
	return ""
}

func checkLoadBalancerAddresses(p *planner, s *Step) {
	hasAddress := s.live != nil && len(allocationsOf(s.live)) > 0
	var available []pool.Allocation
	for _, given := range allocationsOf(s.saved) {
		reason, isRequested := p.whyUnavailable(s, given.Addr), slices.Contains(requestedAddresses(s.saved), given.Addr)
		switch {
		case reason == "":
			available = append(available, given)
		case isRequested && s.Action == Revert:
			s.cancel("reverting it would request the address %s, which %s: undo any other change yourself", given.Addr, reason)
			return
		case isRequested:
			s.warn("it requests the address %s, which %s, so it stays pending: edit the Service, or repeat `controld readdress` if the site has moved", given.Addr, reason)
		case !hasAddress:
			s.warn("its load balancer address %s %s, so it gets a new one: update its clients and DNS records", given.Addr, reason)
		}
	}
	if hasAddress {
		if s.changes("metadata", "annotations", pool.PoolKey) || s.changes("metadata", "annotations", pool.ShareKey) {
			s.allocation = allocatesFirstFree
			s.warn("its old pool or sharing key may give it another load balancer address: check it with `kubectl get service`")
		}
		return
	}
	if len(available) < len(allocationsOf(s.saved)) {
		// The allocator serves Services with this annotation first, so a lost address must not stay in it.
		s.allocation, s.saved = allocatesFirstFree, s.saved.DeepCopy()
		section(s.saved, "metadata", "annotations")[pool.GivenKey] = pool.FormatAllocations(available)
		if s.Action == Create {
			s.toCreate = forCreation(s.saved)
		}
	} else if len(available) == 0 && text(s.saved, "spec", "type") == "LoadBalancer" && s.changes("spec", "type") {
		s.allocation = allocatesFirstFree
		if len(items(s.saved, "status", "loadBalancer", "ingress")) > 0 && len(requestedAddresses(s.saved)) == 0 {
			s.warn("its address came from another load balancer, which may assign a new one: check it with `kubectl get service`")
		}
	}
}
