package noded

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

	"github.com/tripod-cluster/tripod/networks"
)

// routeServices keeps telling the pod network the ranges of ServiceCIDRs: an admin may add to the cluster's own.
func (d *daemon) routeServices(ctx context.Context) error {
	changed, err := d.watchServiceCIDRs(ctx)
	if err != nil {
		return err
	}
	if !cache.WaitForCacheSync(ctx.Done(), d.nodes.Core().V1().Nodes().Informer().HasSynced) {
		return ctx.Err()
	}
	t := time.NewTicker(10 * time.Second) // for hosts that come
	defer t.Stop()
	for {
		ranges, _ := d.serviceRanges()
		d.net.SetServiceRanges(ranges)
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-changed:
		case <-t.C:
		}
	}
}

// watchServiceCIDRs returns when they are known. changed has a value after each change.
func (d *daemon) watchServiceCIDRs(ctx context.Context) (changed <-chan struct{}, err error) {
	c := make(chan struct{}, 1)
	poke := func(any) {
		select {
		case c <- struct{}{}:
		default:
		}
	}
	cidrs := d.nodes.Networking().V1().ServiceCIDRs().Informer()
	_, err = cidrs.AddEventHandler(cache.ResourceEventHandlerFuncs{
		AddFunc: poke, DeleteFunc: poke, UpdateFunc: func(_, o any) { poke(o) }})
	if err == nil && !cache.WaitForCacheSync(ctx.Done(), cidrs.HasSynced) {
		err = ctx.Err()
	}
	return c, err
}

func (d *daemon) serviceRanges() (ranges []netip.Prefix, refused []string) {
	cidrs, _ := d.nodes.Networking().V1().ServiceCIDRs().Lister().List(labels.Everything()) // of a cache
	return routable(cidrs, d.nets.Services, func() []use {
		nodes, _ := d.nodes.Core().V1().Nodes().Lister().List(labels.Everything())
		here, _ := net.InterfaceAddrs() // without them, the peers and nodes stay in reach all the same
		return uses(d.nets.Pods, here, d.set.Candidates(), nodes)
	})
}

// use is addresses that this host must reach.
type use struct {
	prefix netip.Prefix
	what   string
}

func uses(pods networks.Ranges, here []net.Addr, peers []string, nodes []*v1.Node) (out []use) {
	for _, p := range pods {
		out = append(out, use{p, "the network of pods"})
	}
	for _, a := range here {
		if p, err := netip.ParsePrefix(a.String()); err == nil && !p.IsSingleIP() { // in mode ipvs, those are the Services'
			out = append(out, use{p.Masked(), "a network of this host"})
		}
	}
	for _, p := range peers {
		if a, err := netip.ParseAddrPort(p); err == nil {
			out = append(out, use{netip.PrefixFrom(a.Addr(), a.Addr().BitLen()), "a peer"})
		}
	}
	for _, n := range nodes {
		for _, at := range n.Status.Addresses {
			if a, err := netip.ParseAddr(at.Address); err == nil {
				out = append(out, use{netip.PrefixFrom(a, a.BitLen()), "node " + n.Name})
			}
		}
	}
	return out
}

// routable are the ranges beside the cluster's own that hide nothing. The API takes any, and its route is a dead end: a
// node that lost its peers to one would never hear that it was deleted.
func routable(cidrs []*networkingv1.ServiceCIDR, own networks.Ranges, find func() []use) (ranges []netip.Prefix, refused []string) {
	var used []use
	for _, c := range cidrs {
		for _, s := range c.Spec.CIDRs {
			p, err := netip.ParsePrefix(s)
			if err != nil || slices.Contains(own, p) {
				continue
			}
			if used == nil { // most clusters never come here
				used = find()
			}
			if i := slices.IndexFunc(used, func(u use) bool { return u.prefix.Overlaps(p) }); i >= 0 {
				refused = append(refused, fmt.Sprintf("ServiceCIDR %s is not routed: %s overlaps %s, %s: delete it before a Service gets such an address", c.Name, p, used[i].prefix, used[i].what))
				continue
			}
			ranges = append(ranges, p)
		}
	}
	slices.SortFunc(ranges, netip.Prefix.Compare)
	slices.Sort(refused)
	return ranges, refused
}
