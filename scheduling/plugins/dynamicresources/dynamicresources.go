// Package dynamicresources holds a pod to nodes where devices can be had for its
// resource claims, and allocates them. Which devices suit a claim is worked out by
// k8s.io/dynamic-resource-allocation. When a node has been chosen Reserve holds the
// allocations for it, so that the next decision knows them, and Commit writes them
// and the reservation for the pod.
//
// An extended resource for which a device class stands, and that a node does not
// count itself, is claimed too: by one claim for the pod that the scheduler makes.
package dynamicresources

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"
	"k8s.io/dynamic-resource-allocation/cel"
	"k8s.io/dynamic-resource-allocation/resourceclaim"
	"k8s.io/dynamic-resource-allocation/structured"

	"github.com/tripod-cluster/tripod/scheduling/cluster"
	"github.com/tripod-cluster/tripod/scheduling/plugin"
)

const name = "DynamicResources"

// Plugin is the filter, and allocates.
type Plugin struct {
	searches time.Duration // bounds the search for devices on one node; 0: unbounded
	binds    time.Duration // bounds the wait for devices to be attached
	compiled *cel.Cache
	gates    plugin.Gates
}

// New makes the filter. It looks for devices on one node for at most searches, 0
// for as long as it takes, and waits for chosen ones to be attached for at most
// binds.
func New(searches, binds time.Duration) *Plugin {
	return &Plugin{searches: searches, binds: binds, compiled: newSelectorCache(plugin.Gates{})}
}

// Name of the filter.
func (*Plugin) Name() string { return name }

// Wakes: devices, claims or classes changed, or a node did.
func (f *Plugin) Wakes() plugin.Event {
	events := plugin.NodeAdded | plugin.NodeLabels | plugin.NodeAllocatable | plugin.ClaimsChanged
	if f.gates.OptionalNodeOperations {
		events |= plugin.NodeFeatures
	}
	return events
}

// Helps: the claim that changed is the pod's, or devices may have come free.
func (*Plugin) Helps(p *cluster.Pod, c plugin.Change) bool {
	if c.Claim == "" {
		return true
	}
	for claim := range resourceclaim.PodClaims(p.Pod) {
		if c.Claim == p.Namespace+"/"+claim {
			return true
		}
	}
	return false
}

// claim of a pod.
type claim struct {
	*resourcev1.ResourceClaim
	on *nodeaffinity.NodeSelector // where its devices are, if it is allocated; nil: everywhere
	// broken says that its devices will not come to be attached.
	broken bool
}

func (c *claim) reaches(n *corev1.Node) bool {
	return !c.broken && (c.on == nil || c.on.Match(n)) && supportsAllocation(n, c.Status.Allocation)
}

// needs are the claims of a pod, and what is there to allocate for them.
type needs struct {
	pod       *cluster.Pod
	allocated []claim
	open      []*resourcev1.ResourceClaim // to be allocated
	extended  map[corev1.ResourceName]*resourcev1.DeviceClass
	stale     *resourcev1.ResourceClaim            // made for extended in an earlier attempt
	allocator func() (structured.Allocator, error) // made when it is needed first
	searches  time.Duration
	// nodeResources builds the index on first use. It returns nil unless the gate DRANodeAllocatableResources is on.
	nodeResources func() nodeResourceIndex
	// hopeless is what went wrong on one node and would on every other.
	hopeless atomic.Pointer[plugin.Reason]
}

// read looks at the pod's claims; the error says why no node can be right. It
// returns nil where there are none.
func (f *Plugin) read(p *cluster.Pod, o plugin.Objects) (*needs, error) {
	n := &needs{pod: p, searches: f.searches, extended: classes(p, o)}
	if len(p.Spec.ResourceClaims) == 0 && len(n.extended) == 0 {
		return nil, nil
	}
	seen := map[types.UID]bool{}
	for i := range p.Spec.ResourceClaims {
		c, err := find(p.Pod, &p.Spec.ResourceClaims[i], o)
		if err != nil {
			return nil, err
		}
		if c == nil || seen[c.UID] {
			continue
		}
		seen[c.UID] = true
		if c.Status.Allocation == nil {
			if o.Held().Allocations[c.UID] != nil {
				return nil, fmt.Errorf("resource claim %s is in the process of being allocated", c.Name)
			}
			if err := known(c, o); err != nil {
				return nil, err
			}
			n.open = append(n.open, c)
			continue
		}
		if len(c.Status.ReservedFor) >= resourcev1.ResourceClaimReservedForMaxSize && !resourceclaim.IsReservedForPod(p.Pod, c, false) {
			return nil, fmt.Errorf("resource claim %s is already reserved for the maximum number of pods", c.Name)
		}
		x := claim{ResourceClaim: c}
		if s := c.Status.Allocation.NodeSelector; s != nil {
			if x.on, err = nodeaffinity.NewNodeSelector(s); err != nil {
				return nil, fmt.Errorf("resource claim %s: nodes of its allocation: %w", c.Name, err)
			}
		}
		attached, err := attached(c)
		x.broken = err != nil || !attached && f.overdue(c)
		n.allocated = append(n.allocated, x)
	}
	if len(n.extended) > 0 {
		n.stale = made(p.Pod, o)
	}
	// The allocator and the index must see the same slices, or a device could be allocated without being counted.
	resourceSlices := sync.OnceValue(o.ResourceSlices)
	n.nodeResources = func() nodeResourceIndex { return nil }
	if f.gates.NodeAllocatableResources {
		n.nodeResources = sync.OnceValue(func() nodeResourceIndex { return indexNodeResources(resourceSlices()) })
		for _, c := range n.allocated {
			if hasOtherConsumer(c.ResourceClaim, p.UID) && n.nodeResources().hasMapping(c.Status.Allocation) {
				return nil, fmt.Errorf("resource claim %s has a device that stands for node resources, and cannot be shared with another pod", c.Name)
			}
		}
	}
	n.allocator = sync.OnceValues(func() (structured.Allocator, error) {
		return structured.NewAllocator(context.Background(), allocatorFeatures(f.gates), taken(o), deviceClasses{o}, resourceSlices(), f.compiled)
	})
	return n, nil
}

// find is the claim of an entry of the pod; nil where it needs none.
func find(p *corev1.Pod, entry *corev1.PodResourceClaim, o plugin.Objects) (*resourcev1.ResourceClaim, error) {
	name, owned, err := resourceclaim.Name(p, entry)
	if err != nil || name == nil {
		return nil, err
	}
	c := o.ResourceClaim(p.Namespace, *name)
	switch {
	case c == nil:
		return nil, fmt.Errorf("resource claim %s not found", *name)
	case c.DeletionTimestamp != nil:
		return nil, fmt.Errorf("resource claim %s is being deleted", *name)
	case owned:
		if err := resourceclaim.IsForPod(p, c, false); err != nil {
			return nil, err
		}
	}
	return c, nil
}

// known says which class of a claim there is not.
func known(c *resourcev1.ResourceClaim, o plugin.Objects) error {
	for _, r := range c.Spec.Devices.Requests {
		var names []string
		if r.Exactly != nil {
			names = append(names, r.Exactly.DeviceClassName)
		}
		for _, s := range r.FirstAvailable {
			names = append(names, s.DeviceClassName)
		}
		for _, class := range names {
			if o.DeviceClass(class) == nil {
				return fmt.Errorf("resource claim %s, request %s: device class %s does not exist", c.Name, r.Name, class)
			}
		}
	}
	return nil
}

// taken are the devices that claims have, or are about to have.
func taken(o plugin.Objects) structured.AllocatedState {
	s := structured.AllocatedState{AllocatedDevices: sets.New[structured.DeviceID](), AllocatedSharedDeviceIDs: sets.New[structured.SharedDeviceID](),
		AggregatedCapacity: structured.NewConsumedCapacityCollection()}
	count := func(a *resourcev1.AllocationResult) {
		for i := range a.Devices.Results {
			r := &a.Devices.Results[i]
			id := structured.MakeDeviceID(r.Driver, r.Pool, r.Device)
			switch {
			case r.AdminAccess != nil && *r.AdminAccess: // looks on, and takes nothing
			case r.ShareID == nil:
				s.AllocatedDevices.Insert(id)
			default:
				s.AllocatedSharedDeviceIDs.Insert(structured.MakeSharedDeviceID(id, r.ShareID))
				if r.ConsumedCapacity != nil {
					s.AggregatedCapacity.Insert(structured.NewDeviceConsumedCapacity(id, r.ConsumedCapacity))
				}
			}
		}
	}
	held := o.Held().Allocations
	for _, c := range o.ResourceClaims() {
		if c.Status.Allocation != nil && held[heldAs(c)] == nil {
			count(c.Status.Allocation)
		}
	}
	for _, a := range held {
		count(a)
	}
	return s
}

// deviceClasses are the classes, as the allocator asks for them.
type deviceClasses struct{ plugin.Objects }

// List returns all.
func (c deviceClasses) List() ([]*resourcev1.DeviceClass, error) { return c.DeviceClasses(), nil }

// Get returns one by its name.
func (c deviceClasses) Get(name string) (*resourcev1.DeviceClass, error) {
	if d := c.DeviceClass(name); d != nil {
		return d, nil
	}
	return nil, apierrors.NewNotFound(resourcev1.Resource("deviceclasses"), name)
}

// Prepare concerns pods that claim devices.
func (f *Plugin) Prepare(p *cluster.Pod, v plugin.View) (*plugin.Check, *plugin.Reason) {
	n, err := f.read(p, v)
	if err != nil {
		return nil, plugin.RefuseFinal(name, err.Error())
	}
	if n == nil {
		return nil, nil
	}
	return &plugin.Check{Alone: true, Fits: func(node *cluster.Node) *plugin.Reason {
		all, r := n.allocate(node)
		if r != nil {
			return r
		}
		_, r = n.fitNodeResources(node, all)
		return r
	}}, nil
}

var (
	elsewhere = plugin.RefuseFinal(name, "resourceclaim not available on the node")
	tooFew    = plugin.RefuseFinal(name, "cannot allocate all claims")
	leftover  = plugin.RefuseFinal(name, "waiting for the resource claim of an earlier attempt to be deleted")
)

// allocation is what a node has for a claim.
type allocation struct {
	claim  *resourcev1.ResourceClaim
	result *resourcev1.AllocationResult
	// uses say which container has which request, for a claim that is made for
	// extended resources.
	uses []corev1.ContainerExtendedResourceRequest
	// exclusive is set for a claim that was already allocated, and that only one pod may use.
	exclusive bool
}

// allocate finds devices of the node for the claims that have none.
func (n *needs) allocate(node *cluster.Node) ([]allocation, *plugin.Reason) {
	if r := n.hopeless.Load(); r != nil {
		return nil, r
	}
	if slices.ContainsFunc(n.allocated, func(c claim) bool { return !c.reaches(node.Node) }) {
		return nil, elsewhere
	}
	if n.stale != nil {
		return nil, leftover
	}
	out := make([]allocation, len(n.open), len(n.open)+1)
	claims := slices.Clip(n.open)
	for i, c := range claims {
		out[i].claim = c
	}
	if c, uses := n.extend(node); c != nil {
		claims, out = append(claims, c), append(out, allocation{claim: c, uses: uses})
	}
	if len(claims) == 0 {
		return nil, nil
	}
	ctx := context.Background()
	if n.searches > 0 {
		c, cancel := context.WithTimeout(ctx, n.searches)
		defer cancel()
		ctx = c
	}
	var results []resourcev1.AllocationResult
	a, err := n.allocator()
	if err == nil {
		results, err = a.Allocate(ctx, node.Node, claims)
	}
	switch {
	case errors.Is(err, structured.ErrFailedAllocationOnNode):
		return nil, plugin.RefuseFinal(name, err.Error())
	case err != nil:
		// It is the claim's or the class's, or the search takes too long: not again on
		// every other node.
		r := plugin.RefuseFinal(name, fmt.Sprintf("no devices found within %v", n.searches))
		if !errors.Is(err, context.DeadlineExceeded) {
			// A selector that fails on some devices would go unnoticed as long as others are free.
			r.Texts, r.OfPod = []string{err.Error()}, true
		}
		n.hopeless.Store(r)
		return nil, r
	case len(results) != len(claims):
		return nil, tooFew
	}
	for i := range results {
		out[i].result = &results[i]
	}
	return out, nil
}

// Score prefers nodes that have what requests name first.
type Score struct{ *Plugin }

// Prepare concerns pods whose claims name alternatives.
func (s Score) Prepare(p *cluster.Pod, v plugin.View) *plugin.Rating {
	if len(p.Spec.ResourceClaims) == 0 {
		return nil
	}
	n, err := s.read(p, v)
	if err != nil || !slices.ContainsFunc(n.open, func(c *resourcev1.ResourceClaim) bool {
		return slices.ContainsFunc(c.Spec.Devices.Requests, func(r resourcev1.DeviceRequest) bool { return len(r.FirstAvailable) > 0 })
	}) {
		return nil
	}
	return &plugin.Rating{Scale: plugin.Highest, Of: func(node *cluster.Node) int64 {
		all, _ := n.allocate(node)
		var sum int64
		for _, a := range all {
			sum += rank(a)
		}
		return sum
	}}
}

// rank adds up how early in their lists the alternatives stand that were taken.
func rank(a allocation) (sum int64) {
	for _, r := range a.claim.Spec.Devices.Requests {
		for i, s := range r.FirstAvailable {
			ref := resourceclaim.CreateSubRequestRef(r.Name, s.Name)
			if slices.ContainsFunc(a.result.Devices.Results, func(d resourcev1.DeviceRequestAllocationResult) bool { return d.Request == ref }) {
				sum += int64(resourcev1.FirstAvailableDeviceRequestMaxSize - i)
			}
		}
	}
	return sum
}
