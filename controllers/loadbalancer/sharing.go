package loadbalancer

import (
	"crypto/sha256"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/pool"
)

const (
	// sharingCondition is the condition whose message records the sharing terms under which a Service got its address.
	// It shows which of two conflicting Services was edited. It is in the status because a Service's owner cannot write
	// that.
	sharingCondition = pool.Group + "/AddressSharing"
	// lostSharedAddrsAnnotation is the annotation that lists the shared addresses that a Service lost and may get back. The owner
	// may edit it, because that grants no more than requesting an address does.
	lostSharedAddrsAnnotation = pool.Group + "/displaced-from"
)

// sharingDigest is a digest of everything that decides with whom a Service can share an address.
func (s *service) sharingDigest() string {
	var ports []string
	for _, p := range s.ports {
		ports = append(ports, fmt.Sprintf("%d/%s", p.number, p.protocol))
	}
	slices.Sort(ports)
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q %q", s.shareKey, s.endpointsKey, ports))
	return fmt.Sprintf("granted for the share key, ports and traffic policy with digest %x", sum[:16])
}

// sharedAddrRetentionRank ranks the Services that share an address for keeping it: unchanged Services first, and edited ones last.
func (s *service) sharedAddrRetentionRank() int {
	switch {
	case s.grantedSharingDigest == "":
		return 1
	case s.grantedSharingDigest == s.sharingDigest():
		return 0
	}
	return 2
}

// restoreSharedAddress moves a Service back to a shared address that it had to leave, once it can share it again. Services that are
// edited to match one after the other thus end up with the address that they had.
func (p *planner) restoreSharedAddress(s *service, a allocation) allocation {
	for _, addr := range s.lostSharedAddrs {
		family := addr.BitLen()
		from := p.poolForAllocation(pool.Allocation{Addr: addr}, s)
		inUse := slices.ContainsFunc(p.servicesByAddr[addr], func(o *service) bool { return o.shareKey == s.shareKey })
		if s.shareKey == "" || !inUse || slices.Contains(p.servicesByAddr[addr], s) || len(s.requestedAddrsInFamily(family)) > 0 || !slices.Contains(s.ipFamilies, family) ||
			from == nil || s.requestedPool != "" && s.requestedPool != from.name {
			continue
		}
		if p.conflictingHolder(addr, s, p.servicesByAddr, p.releasingServicesByAddr) != "" {
			a.lostSharedAddrs = append(slices.DeleteFunc(a.lostSharedAddrs, func(d netip.Addr) bool { return d.BitLen() == family }), addr)
			continue
		}
		if i := slices.IndexFunc(a.addresses, func(g pool.Allocation) bool { return g.Addr.BitLen() == family }); i >= 0 {
			interim := a.addresses[i].Addr
			p.servicesByAddr[interim] = slices.DeleteFunc(p.servicesByAddr[interim], func(o *service) bool { return o == s })
			p.releasingServicesByAddr[interim] = append(p.releasingServicesByAddr[interim], s)
			a.addresses = slices.Delete(a.addresses, i, i+1)
			isInterim := func(x netip.Addr) bool { return x == interim }
			a.addrsOutsidePools, a.unadvertisedAddrs = slices.DeleteFunc(a.addrsOutsidePools, isInterim), slices.DeleteFunc(a.unadvertisedAddrs, isInterim)
		}
		a.lostSharedAddrs = slices.DeleteFunc(a.lostSharedAddrs, func(d netip.Addr) bool { return d.BitLen() == family })
		a.addresses = append(a.addresses, from.allocationForAddr(addr))
		p.servicesByAddr[addr] = append(p.servicesByAddr[addr], s)
	}
	slices.SortFunc(a.lostSharedAddrs, netip.Addr.Compare)
	return a
}

func recordedSharingDigest(o *corev1.Service) string {
	if c := meta.FindStatusCondition(o.Status.Conditions, sharingCondition); c != nil {
		return c.Message
	}
	return ""
}

// conditionsWithSharingDigest returns a Service's conditions with terms, the digest of its address sharing settings.
// If terms is empty, the condition that holds the digest is removed.
func conditionsWithSharingDigest(o *corev1.Service, terms string) []metav1.Condition {
	conditions := slices.Clone(o.Status.Conditions)
	if terms == "" {
		meta.RemoveStatusCondition(&conditions, sharingCondition)
	} else {
		meta.SetStatusCondition(&conditions, metav1.Condition{Type: sharingCondition, Status: metav1.ConditionTrue, Reason: "Granted", Message: terms})
	}
	return conditions
}

func parseLostSharedAddrs(o *corev1.Service) (out []netip.Addr) {
	for item := range strings.SplitSeq(o.Annotations[lostSharedAddrsAnnotation], ",") {
		if a, err := netip.ParseAddr(item); err == nil {
			out = append(out, a)
		}
	}
	return out
}

func joinAddrs(all []netip.Addr) string {
	out := make([]string, len(all))
	for i, a := range all {
		out[i] = a.String()
	}
	return strings.Join(out, ",")
}
