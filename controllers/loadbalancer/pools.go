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

	"github.com/tripod-cluster/tripod/announce/pool"
)

var (
	definitions = schema.GroupVersionResource{Group: "apiextensions.k8s.io", Version: "v1", Resource: "customresourcedefinitions"}
	resource    = schema.GroupVersionResource{Group: pool.Group, Version: "v1", Resource: "addresspools"}
	bgpPeers    = schema.GroupVersionResource{Group: pool.Group, Version: "v1", Resource: "bgppeers"}
)

const (
	kind = "AddressPool"
	// configured is the name of the pool that the configuration has, and fromConfig its mark: without the mark the pool
	// is the operator's.
	configured = "default"
	fromConfig = pool.Group + "/from-configuration"
)

// stores have the AddressPools, and the BGPPeers that they name.
type stores struct{ pools, peers cache.Store }

// custom is an AddressPool as the API has it, read and whole.
type custom struct {
	document
	object   *unstructured.Unstructured // shared
	problems []string
}

type document struct {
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

// poolStatus is what the API shows of a pool's use.
type poolStatus struct {
	Assigned int64 `json:"assigned"`
	// Outside are Services that keep an address which the pool gave them and has no more.
	Outside []string `json:"outside,omitempty"`
	// Problem is what is wrong with the pool.
	Problem string `json:"problem,omitempty"`
}

func readPool(o any) (*custom, error) {
	u, ok := o.(*unstructured.Unstructured)
	if !ok {
		return nil, fmt.Errorf("%T is no AddressPool", o)
	}
	c := &custom{object: u}
	if err := apiruntime.DefaultUnstructuredConverter.FromUnstructured(u.Object, &c.document); err != nil {
		return nil, fmt.Errorf("read AddressPool %s: %w", u.GetName(), err)
	}
	return c, nil
}

// decided is what of a pool decides. Ranges that cannot be read are left out, and so are the cluster's networks.
func (c *custom) decided(networks []netip.Prefix) *addressPool {
	p := &addressPool{name: c.Name, manual: c.Spec.AutoAssign != nil && !*c.Spec.AutoAssign, namespaces: c.Spec.Namespaces, class: c.Spec.LoadBalancerClass}
	if slices.Contains(c.Spec.Announce, "BGP") {
		if p.way = pool.BGP; slices.Contains(c.Spec.Announce, "Segment") {
			p.way = pool.Both
		}
	}
	for _, s := range c.Spec.Addresses {
		r, err := pool.ParseRange(s)
		if err != nil {
			p.leftOut = append(p.leftOut, err.Error())
			continue
		}
		p.ranges = append(p.ranges, r)
	}
	for _, n := range networks { // cut out, since the search for a free address would never get through one of IPv6
		var left []pool.Range
		for _, r := range p.ranges {
			left = append(left, r.Without(n)...)
		}
		if !slices.Equal(left, p.ranges) {
			p.leftOut = append(p.leftOut, fmt.Sprintf("addresses in %s, the cluster's network of pods or Services, are not given out: take them out of the pool", n))
		}
		p.ranges = left
	}
	return p
}

// unheard says which routers a routed pool counts on that are not among the BGPPeers.
func (c *custom) unheard(peers []string) []string {
	missing := slices.DeleteFunc(slices.Clone(c.Spec.BGP.Peers), func(name string) bool { return slices.Contains(peers, name) })
	switch {
	case len(missing) > 0:
		return []string{"there is no BGPPeer " + strings.Join(missing, ", ") + ": make it, or mend spec.bgp.peers"}
	case len(peers) == 0:
		return []string{"there is no BGPPeer to announce it to: make one, or mend spec.announce"}
	}
	return nil
}

// watchPools sees to the definitions and the configured pool, and follows pools and routers until ctx ends.
func (c *controller) watchPools(ctx context.Context) error {
	for said := ""; ; {
		err := c.ensureDefinitions(ctx)
		if err == nil {
			err = c.ensureConfigured(ctx)
		}
		if err == nil {
			break
		}
		if ctx.Err() != nil {
			return nil //nolint:nilerr // it ends because it was told to
		}
		if err.Error() != said {
			said = err.Error()
			c.log.Warn("AddressPools are not there yet, and load balancers get no addresses", "err", err)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(2 * time.Second): // the API takes a moment to serve a new kind
		}
	}
	factory := dynamicinformer.NewDynamicSharedInformerFactory(c.dynamic, 0)
	defer factory.Shutdown()
	pools, peers := factory.ForResource(resource).Informer(), factory.ForResource(bgpPeers).Informer()
	see := func(any) { c.queue.Add(everything) } // also for our own word on its use, which may be outdated when it comes
	if _, err := pools.AddEventHandler(cache.ResourceEventHandlerFuncs{AddFunc: see, UpdateFunc: func(_, n any) { see(n) }, DeleteFunc: see}); err != nil {
		return fmt.Errorf("follow AddressPools: %w", err)
	}
	if _, err := peers.AddEventHandler(cache.ResourceEventHandlerFuncs{AddFunc: see, UpdateFunc: func(_, n any) { see(n) }, DeleteFunc: see}); err != nil {
		return fmt.Errorf("follow BGPPeers: %w", err)
	}
	factory.Start(ctx.Done())
	if cache.WaitForCacheSync(ctx.Done(), pools.HasSynced, peers.HasSynced) {
		c.pools.Store(&stores{pools.GetStore(), peers.GetStore()})
		c.queue.Add(everything)
	}
	<-ctx.Done()
	return nil
}

// ensureConfigured keeps the pool of the configuration as it is there, unless an operator has made it his own.
func (c *controller) ensureConfigured(ctx context.Context) error {
	if len(c.first) == 0 {
		return nil
	}
	addresses := make([]any, len(c.first))
	for i, r := range c.first {
		addresses[i] = r.String()
	}
	client := c.dynamic.Resource(resource)
	have, err := client.Get(ctx, configured, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		_, err = client.Create(ctx, &unstructured.Unstructured{Object: map[string]any{
			"apiVersion": resource.GroupVersion().String(), "kind": kind,
			"metadata": map[string]any{"name": configured, "annotations": map[string]any{fromConfig: "controld.yaml"}},
			"spec":     map[string]any{"addresses": addresses},
		}}, metav1.CreateOptions{})
		if err != nil {
			return fmt.Errorf("make AddressPool %s: %w", configured, err)
		}
		return nil
	}
	if err != nil {
		return fmt.Errorf("read AddressPool %s: %w", configured, err)
	}
	if _, ours := have.GetAnnotations()[fromConfig]; !ours {
		return nil
	}
	now, _, _ := unstructured.NestedSlice(have.Object, "spec", "addresses")
	if reflect.DeepEqual(now, addresses) {
		return nil
	}
	next := have.DeepCopy()
	if err := unstructured.SetNestedSlice(next.Object, addresses, "spec", "addresses"); err != nil {
		return err
	}
	if _, err := client.Update(ctx, next, metav1.UpdateOptions{}); err != nil {
		return fmt.Errorf("set the addresses of AddressPool %s: %w", configured, err)
	}
	return nil
}

// tellPools writes how the pools are used, where that has changed.
func (c *controller) tellPools(ctx context.Context, pools []*custom, services map[string]*service, answers map[string]answer) error {
	used, outside := map[string]map[netip.Addr]bool{}, map[string][]string{}
	for uid, a := range answers {
		for _, g := range a.given {
			if slices.Contains(a.outside, g.Addr) {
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
		want.Problem = strings.Join(p.problems, "; ") // kubectl cuts a column at the end of a line
		if reflect.DeepEqual(p.Status, want) || p.DeletionTimestamp != nil {
			continue
		}
		status, err := apiruntime.DefaultUnstructuredConverter.ToUnstructured(&want)
		if err != nil {
			return err
		}
		u := p.object.DeepCopy()
		u.Object["status"] = status
		if _, err := c.dynamic.Resource(resource).UpdateStatus(ctx, u, metav1.UpdateOptions{}); err != nil && !apierrors.IsNotFound(err) {
			errs = append(errs, fmt.Errorf("tell of the use of AddressPool %s: %w", p.Name, err))
		}
	}
	return errors.Join(errs...)
}

// others lists the addresses that machines of the cluster have themselves, and whose they are.
func others(nodes []nodeState, reserved []netip.Addr) map[netip.Addr]string {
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

// readPools gives the pools that there are, by name, and what is wrong with some.
func readPools(known *stores, networks []netip.Prefix) (all []*custom, decided []*addressPool) {
	for _, o := range known.pools.List() {
		p, err := readPool(o)
		if err != nil {
			continue // the API checks its form
		}
		d := p.decided(networks)
		if d.way.Routed() {
			d.peers, d.unheard = p.Spec.BGP.Peers, p.unheard(known.peers.ListKeys())
		}
		p.problems = slices.Concat(d.leftOut, d.unheard)
		all = append(all, p)
		if p.DeletionTimestamp == nil {
			decided = append(decided, d)
		}
	}
	slices.SortFunc(all, func(a, b *custom) int { return cmp.Compare(a.Name, b.Name) })
	return all, decided
}
