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

const (
	kind = "AddressPool"
	// defaultPoolName names the pool that is created from the configuration, and fromConfigAnnotation is its annotation.
	// Without the annotation, the pool belongs to the operator.
	defaultPoolName      = "default"
	fromConfigAnnotation = pool.Group + "/from-configuration"
)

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

// poolChangeRetryInterval is the pause between two attempts to change the default pool after errPoolChangeRefused.
const poolChangeRetryInterval = 5 * time.Second

var errPoolChangeRefused = errors.New("a majority of the peers has not confirmed this peer's loadBalancerAddresses")

// watchPools installs the CRDs and the default pool, and then watches AddressPools and BGPPeers until ctx ends.
func (c *controller) watchPools(ctx context.Context) error {
	var changePending bool
	for lastError := ""; ; {
		err := c.ensureCRDs(ctx)
		if err == nil {
			err = c.ensureDefaultPool(ctx)
		}
		if changePending = errors.Is(err, errPoolChangeRefused); changePending {
			c.log.Warn("the default AddressPool keeps its addresses for now", "err", err)
		}
		if err == nil || changePending {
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
	for changePending {
		if !delay.Sleep(ctx, poolChangeRetryInterval) {
			return nil
		}
		changePending = c.ensureDefaultPool(ctx) != nil
	}
	<-ctx.Done()
	return nil
}

// ensureDefaultPool keeps the default pool in sync with the configuration, unless the operator removed its annotation.
func (c *controller) ensureDefaultPool(ctx context.Context) error {
	if len(c.configuredRanges) == 0 {
		return nil
	}
	addresses := make([]any, len(c.configuredRanges))
	for i, r := range c.configuredRanges {
		addresses[i] = r.String()
	}
	client := c.dynamic.Resource(addressPoolsGVR)
	have, err := client.Get(ctx, defaultPoolName, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		_, err = client.Create(ctx, &unstructured.Unstructured{Object: map[string]any{
			"apiVersion": addressPoolsGVR.GroupVersion().String(), "kind": kind,
			"metadata": map[string]any{"name": defaultPoolName, "annotations": map[string]any{fromConfigAnnotation: "controld.yaml"}},
			"spec":     map[string]any{"addresses": addresses},
		}}, metav1.CreateOptions{})
		if err != nil {
			return fmt.Errorf("create AddressPool %s: %w", defaultPoolName, err)
		}
		return nil
	}
	if err != nil {
		return fmt.Errorf("read AddressPool %s: %w", defaultPoolName, err)
	}
	if _, ours := have.GetAnnotations()[fromConfigAnnotation]; !ours {
		return nil
	}
	now, _, _ := unstructured.NestedSlice(have.Object, "spec", "addresses")
	if reflect.DeepEqual(now, addresses) {
		return nil
	}
	if c.mayChangeDefaultPool != nil && !c.mayChangeDefaultPool(ctx) {
		return errPoolChangeRefused
	}
	next := have.DeepCopy()
	if err := unstructured.SetNestedSlice(next.Object, addresses, "spec", "addresses"); err != nil {
		return err
	}
	if _, err := client.Update(ctx, next, metav1.UpdateOptions{}); err != nil {
		return fmt.Errorf("set the addresses of AddressPool %s: %w", defaultPoolName, err)
	}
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
