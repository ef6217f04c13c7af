package node

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	v1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/api/networks"
)

// syncServiceCIDRRoutes keeps the pod network's routes in sync with the ServiceCIDR objects, because an administrator can add
// more ranges.
func (m *Manager) syncServiceCIDRRoutes(ctx context.Context, setRoutes func([]netip.Prefix)) error {
	changed, err := m.watchServiceCIDRs()
	if err != nil {
		return err
	}
	cidrs, nodes := m.Node.Informers.Networking().V1().ServiceCIDRs().Informer(), m.Node.Informers.Core().V1().Nodes().Informer()
	if !cache.WaitForCacheSync(ctx.Done(), cidrs.HasSynced, nodes.HasSynced) {
		return ctx.Err()
	}
	t := time.NewTicker(10 * time.Second) // rechecks for overlaps with new hosts
	defer t.Stop()
	for {
		ranges, _ := m.ServiceRanges()
		setRoutes(ranges)
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-changed:
		case <-t.C:
		}
	}
}

// watchServiceCIDRs returns a channel that signals each change of a ServiceCIDR.
func (m *Manager) watchServiceCIDRs() (changed <-chan struct{}, err error) {
	c := make(chan struct{}, 1)
	notify := func(any) {
		select {
		case c <- struct{}{}:
		default:
		}
	}
	cidrs := m.Node.Informers.Networking().V1().ServiceCIDRs().Informer()
	_, err = cidrs.AddEventHandler(cache.ResourceEventHandlerFuncs{
		AddFunc: notify, DeleteFunc: notify, UpdateFunc: func(_, o any) { notify(o) }})
	return c, err
}

// ServiceRanges returns the additional Service ranges that are routed, and a message for each of the others.
func (m *Manager) ServiceRanges() (ranges []netip.Prefix, refused []string) {
	cidrs, _ := m.Node.Informers.Networking().V1().ServiceCIDRs().Lister().List(labels.Everything()) // listing a cache cannot fail
	return routableServiceCIDRs(cidrs, m.Active.Services, func() []usedPrefix {
		nodes, _ := m.Node.Informers.Core().V1().Nodes().Lister().List(labels.Everything())
		local, _ := net.InterfaceAddrs() // on error, the addresses of peers and nodes are still protected
		return usedPrefixes(m.Active.Pods, local, m.Node.Peers.Candidates(), nodes)
	})
}

// usedPrefix is an address range that this host must be able to reach.
type usedPrefix struct {
	prefix netip.Prefix
	owner  string
}

func usedPrefixes(pods networks.Ranges, local []net.Addr, peers []string, nodes []*v1.Node) (out []usedPrefix) {
	for _, p := range pods {
		out = append(out, usedPrefix{p, "the network of pods"})
	}
	for _, a := range local {
		if p, err := netip.ParsePrefix(a.String()); err == nil && !p.IsSingleIP() { // in ipvs mode, single addresses are Service IPs
			out = append(out, usedPrefix{p.Masked(), "a network of this host"})
		}
	}
	for _, p := range peers {
		if a, err := netip.ParseAddrPort(p); err == nil {
			out = append(out, usedPrefix{netip.PrefixFrom(a.Addr(), a.Addr().BitLen()), "a peer"})
		}
	}
	for _, n := range nodes {
		for _, at := range n.Status.Addresses {
			if a, err := netip.ParseAddr(at.Address); err == nil {
				out = append(out, usedPrefix{netip.PrefixFrom(a, a.BitLen()), "node " + n.Name})
			}
		}
	}
	return out
}

// routableServiceCIDRs returns the additional Service ranges that overlap no address in use, and a message for each of
// the others. The API accepts any range, and its route discards traffic. A node that lost its peers to such a route
// would never learn that the ServiceCIDR was deleted.
func routableServiceCIDRs(cidrs []*networkingv1.ServiceCIDR, own networks.Ranges, find func() []usedPrefix) (ranges []netip.Prefix, refused []string) {
	var used []usedPrefix
	for _, c := range cidrs {
		for _, s := range c.Spec.CIDRs {
			p, err := netip.ParsePrefix(s)
			if err != nil || slices.Contains(own, p) {
				continue
			}
			if used == nil { // computed lazily, because most clusters have no additional range
				used = find()
			}
			if i := slices.IndexFunc(used, func(u usedPrefix) bool { return u.prefix.Overlaps(p) }); i >= 0 {
				refused = append(refused, fmt.Sprintf("ServiceCIDR %s is not routed: %s overlaps %s, %s: delete it before a Service gets such an address", c.Name, p, used[i].prefix, used[i].owner))
				continue
			}
			ranges = append(ranges, p)
		}
	}
	slices.SortFunc(ranges, netip.Prefix.Compare)
	slices.Sort(refused)
	return ranges, refused
}
