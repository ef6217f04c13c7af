package loadbalancer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	apiruntime "k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic/dynamicinformer"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/api/pool"
	"github.com/tripod-cluster/tripod/internal/host/delay"
)

var (
	crdsGVR         = schema.GroupVersionResource{Group: "apiextensions.k8s.io", Version: "v1", Resource: "customresourcedefinitions"}
	addressPoolsGVR = schema.GroupVersionResource{Group: pool.Group, Version: "v1", Resource: "addresspools"}
	bgpPeersGVR     = schema.GroupVersionResource{Group: pool.Group, Version: "v1", Resource: "bgppeers"}
)

const kind = "AddressPool"

// informerStores holds the informer caches of AddressPools and BGPPeers.
type informerStores struct{ pools, peers cache.Store }

// poolObject is an AddressPool from the API, in parsed and in unstructured form.
type poolObject struct {
	poolFields
	object   *unstructured.Unstructured // shared with the cache; do not modify
	problems []string
}

type poolFields struct {
	metav1.ObjectMeta `json:"metadata"`
	Spec              struct {
		Addresses         []string `json:"addresses"`
		AutoAssign        *bool    `json:"autoAssign"`
		Namespaces        []string `json:"namespaces"`
		Announce          []string `json:"announce"`
		LoadBalancerClass string   `json:"loadBalancerClass"`
		BGP               struct {
			Peers []string `json:"peers"`
		} `json:"bgp"`
	} `json:"spec"`
	Status poolStatus `json:"status"`
}

// poolStatus is the status of an AddressPool.
type poolStatus struct {
	Assigned int64 `json:"assigned"`
	// Outside lists the Services that keep an address which has been removed from the pool.
	Outside []string `json:"outside,omitempty"`
	// Problem is what is wrong with the pool.
	Problem string `json:"problem,omitempty"`
}

func readPool(o any) (*poolObject, error) {
	u, ok := o.(*unstructured.Unstructured)
	if !ok {
		return nil, fmt.Errorf("%T is not an AddressPool", o)
	}
	c := &poolObject{object: u}
	if err := apiruntime.DefaultUnstructuredConverter.FromUnstructured(u.Object, &c.poolFields); err != nil {
		return nil, fmt.Errorf("read AddressPool %s: %w", u.GetName(), err)
	}
	return c, nil
}

// toAddressPool converts the pool to the planner's type. It omits invalid ranges and the cluster's pod and Service CIDRs.
func (c *poolObject) toAddressPool(networks []netip.Prefix) *addressPool {
	p := &addressPool{name: c.Name, assignOnlyOnRequest: c.Spec.AutoAssign != nil && !*c.Spec.AutoAssign, namespaces: c.Spec.Namespaces, class: c.Spec.LoadBalancerClass}
	if slices.Contains(c.Spec.Announce, "BGP") {
		if p.announceMode = pool.BGP; slices.Contains(c.Spec.Announce, "Segment") {
			p.announceMode = pool.Both
		}
	}
	for _, s := range c.Spec.Addresses {
		r, err := pool.ParseRange(s)
		if err != nil {
			p.rangeProblems = append(p.rangeProblems, err.Error())
			continue
		}
		p.ranges = append(p.ranges, r)
	}
	for _, n := range networks { // remove them here, because the search for a free address could never iterate over an IPv6 CIDR
		var left []pool.Range
		for _, r := range p.ranges {
			left = append(left, r.Without(n)...)
		}
		if !slices.Equal(left, p.ranges) {
			p.rangeProblems = append(p.rangeProblems, fmt.Sprintf("addresses in %s, a pod or Service CIDR of the cluster, are not assigned: remove them from the pool", n))
		}
		p.ranges = left
	}
	return p
}

// missingBGPPeers describes the BGPPeers that a BGP pool needs and that do not exist.
func (c *poolObject) missingBGPPeers(peers []string) []string {
	missing := slices.DeleteFunc(slices.Clone(c.Spec.BGP.Peers), func(name string) bool { return slices.Contains(peers, name) })
	switch {
	case len(missing) > 0:
		return []string{"there is no BGPPeer " + strings.Join(missing, ", ") + ": create it, or fix spec.bgp.peers"}
	case len(peers) == 0:
		return []string{"there is no BGPPeer to announce it to: create one, or fix spec.announce"}
	}
	return nil
}

// watchPools installs the CRDs, and then watches AddressPools and BGPPeers until ctx ends.
func (c *controller) watchPools(ctx context.Context) error {
	for lastError := ""; ; {
		err := c.ensureCRDs(ctx)
		if err == nil {
			break
		}
		if ctx.Err() != nil {
			return nil //nolint:nilerr // cancellation is a normal shutdown
		}
		if err.Error() != lastError {
			lastError = err.Error()
			c.log.Warn("AddressPools are not available yet, so LoadBalancer Services get no addresses; retrying", "err", err)
		}
		if !delay.Sleep(ctx, 2*time.Second) { // the API server takes a moment to serve a new CRD
			return nil
		}
	}
	factory := dynamicinformer.NewDynamicSharedInformerFactory(c.dynamic, 0)
	defer factory.Shutdown()
	pools, peers := factory.ForResource(addressPoolsGVR).Informer(), factory.ForResource(bgpPeersGVR).Informer()
	enqueue := func(any) { c.queue.Add(queueKey) } // including our own status updates, which may be outdated when they arrive
	if _, err := pools.AddEventHandler(cache.ResourceEventHandlerFuncs{AddFunc: enqueue, UpdateFunc: func(_, n any) { enqueue(n) }, DeleteFunc: enqueue}); err != nil {
		return fmt.Errorf("watch AddressPools: %w", err)
	}
	if _, err := peers.AddEventHandler(cache.ResourceEventHandlerFuncs{AddFunc: enqueue, UpdateFunc: func(_, n any) { enqueue(n) }, DeleteFunc: enqueue}); err != nil {
		return fmt.Errorf("watch BGPPeers: %w", err)
	}
	factory.Start(ctx.Done())
	if cache.WaitForCacheSync(ctx.Done(), pools.HasSynced, peers.HasSynced) {
		c.pools.Store(&informerStores{pools.GetStore(), peers.GetStore()})
		c.queue.Add(queueKey)
	}
	<-ctx.Done()
	return nil
}

// updatePoolStatuses writes the status of each pool whose status has changed.
func (c *controller) updatePoolStatuses(ctx context.Context, pools []*poolObject, services map[string]*service, allocations map[string]allocation) error {
	used, outside := map[string]map[netip.Addr]bool{}, map[string][]string{}
	for uid, a := range allocations {
		for _, g := range a.addresses {
			if slices.Contains(a.addrsOutsidePools, g.Addr) {
				outside[g.Pool] = append(outside[g.Pool], services[uid].key()+" "+g.Addr.String())
				continue
			}
			if used[g.Pool] == nil {
				used[g.Pool] = map[netip.Addr]bool{}
			}
			used[g.Pool][g.Addr] = true
		}
	}
	var errs []error
	for _, p := range pools {
		want := poolStatus{Assigned: int64(len(used[p.Name])), Outside: slices.Sorted(slices.Values(outside[p.Name]))}
		want.Problem = strings.Join(p.problems, "; ") // kubectl truncates a column at a newline
		if reflect.DeepEqual(p.Status, want) || p.DeletionTimestamp != nil {
			continue
		}
		status, err := apiruntime.DefaultUnstructuredConverter.ToUnstructured(&want)
		if err != nil {
			return err
		}
		u := p.object.DeepCopy()
		u.Object["status"] = status
		if _, err := c.dynamic.Resource(addressPoolsGVR).UpdateStatus(ctx, u, metav1.UpdateOptions{}); err != nil && !apierrors.IsNotFound(err) {
			errs = append(errs, fmt.Errorf("update the status of AddressPool %s: %w", p.Name, err))
		}
	}
	return errors.Join(errs...)
}

// hostAddresses maps the addresses of the nodes and the control plane to a description of their holder.
func hostAddresses(nodes []nodeState, reserved []netip.Addr) map[netip.Addr]string {
	out := map[netip.Addr]string{}
	for _, n := range nodes {
		if n.report != nil {
			for _, a := range n.report.Addresses {
				out[a] = "node " + n.Name
			}
		}
		for _, a := range n.Status.Addresses {
			if ip, err := netip.ParseAddr(a.Address); err == nil {
				out[ip.Unmap()] = "node " + n.Name
			}
		}
	}
	for _, a := range reserved {
		out[a.Unmap()] = "the control plane"
	}
	return out
}

// readPools returns all pools with their problems, sorted by name, and the planner's view of those that are not being
// deleted.
func readPools(known *informerStores, networks []netip.Prefix) (all []*poolObject, usable []*addressPool) {
	for _, o := range known.pools.List() {
		p, err := readPool(o)
		if err != nil {
			continue // the API server validates the schema
		}
		d := p.toAddressPool(networks)
		if d.announceMode.Routed() {
			d.bgpPeerNames, d.bgpProblems = p.Spec.BGP.Peers, p.missingBGPPeers(known.peers.ListKeys())
		}
		p.problems = slices.Concat(d.rangeProblems, d.bgpProblems)
		all = append(all, p)
		if p.DeletionTimestamp == nil {
			usable = append(usable, d)
		}
	}
	slices.SortFunc(all, func(a, b *poolObject) int { return cmp.Compare(a.Name, b.Name) })
	return all, usable
}
