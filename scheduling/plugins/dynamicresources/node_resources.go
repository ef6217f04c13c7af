package dynamicresources

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	resourcehelper "k8s.io/component-helpers/resource"
	"k8s.io/dynamic-resource-allocation/resourceclaim"

	"github.com/tripod-cluster/tripod/internal/kube/deviceresources"
	"github.com/tripod-cluster/tripod/scheduling/cluster"
	"github.com/tripod-cluster/tripod/scheduling/plugin"
)

type poolKey struct{ driver, pool string }

type deviceKey struct {
	poolKey
	device string
}

// nodeResourceIndex has the nodeAllocatableResources of the devices that declare any.
type nodeResourceIndex map[deviceKey]map[corev1.ResourceName]resourcev1.NodeAllocatableResource

// indexNodeResources reads only the newest generation of each pool, as the allocator does.
func indexNodeResources(all []*resourcev1.ResourceSlice) nodeResourceIndex {
	newest := map[poolKey]int64{}
	for _, s := range all {
		pool := poolKey{s.Spec.Driver, s.Spec.Pool.Name}
		newest[pool] = max(newest[pool], s.Spec.Pool.Generation)
	}
	index := nodeResourceIndex{}
	for _, s := range all {
		pool := poolKey{s.Spec.Driver, s.Spec.Pool.Name}
		if s.Spec.Pool.Generation < newest[pool] {
			continue
		}
		for i := range s.Spec.Devices {
			if d := &s.Spec.Devices[i]; len(d.NodeAllocatableResources) > 0 {
				index[deviceKey{pool, d.Name}] = d.NodeAllocatableResources
			}
		}
	}
	return index
}

// lookup returns nil for admin access, which does not consume the device.
func (x nodeResourceIndex) lookup(r *resourcev1.DeviceRequestAllocationResult) map[corev1.ResourceName]resourcev1.NodeAllocatableResource {
	if r.AdminAccess != nil && *r.AdminAccess {
		return nil
	}
	return x[deviceKey{poolKey{r.Driver, r.Pool}, r.Device}]
}

// hasMapping reports whether one of the devices stands for a node resource. An overhead is not a mapping.
func (x nodeResourceIndex) hasMapping(a *resourcev1.AllocationResult) bool {
	for i := range a.Devices.Results {
		for _, declared := range x.lookup(&a.Devices.Results[i]) {
			if declared.Mapping != nil {
				return true
			}
		}
	}
	return false
}

// sum returns the node resources of the allocated devices, without the names of the claim and its containers.
func (x nodeResourceIndex) sum(a *resourcev1.AllocationResult) (deviceresources.Claim, error) {
	sum := deviceresources.Claim{Mapped: corev1.ResourceList{}, PerPod: corev1.ResourceList{}, PerContainer: corev1.ResourceList{}}
	for i := range a.Devices.Results {
		result := &a.Devices.Results[i]
		for resourceName, declared := range x.lookup(result) {
			if overhead := declared.Overhead; overhead != nil {
				addQuantity(sum.PerPod, resourceName, overhead.PerPod)
				addQuantity(sum.PerContainer, resourceName, overhead.PerContainer)
			}
			mapped, err := mappedQuantity(declared.Mapping, result)
			if err != nil {
				return deviceresources.Claim{}, err
			}
			addQuantity(sum.Mapped, resourceName, mapped)
		}
	}
	return sum, nil
}

// mappedQuantity returns nil if there is no mapping, or if the allocation does not consume its capacity.
func mappedQuantity(m *resourcev1.NodeAllocatableMapping, result *resourcev1.DeviceRequestAllocationResult) (*resource.Quantity, error) {
	switch {
	case m == nil:
		return nil, nil
	case m.CapacityKey == nil:
		return m.DeviceMultiplier, nil
	case result.ConsumedCapacity == nil:
		return nil, fmt.Errorf("driver %s maps the capacity %s to a node resource, but its device lacks allowMultipleAllocations", result.Driver, *m.CapacityKey)
	}
	consumed, ok := result.ConsumedCapacity[*m.CapacityKey]
	if !ok {
		return nil, nil
	}
	if m.CapacityMultiplier == nil {
		return &consumed, nil
	}
	// AsDec and Mul modify their receivers, which the caches own.
	amount, factor := consumed.DeepCopy(), m.CapacityMultiplier.DeepCopy()
	product := amount.AsDec()
	return resource.NewDecimalQuantity(*product.Mul(product, factor.AsDec()), consumed.Format), nil
}

// addQuantity does nothing if amount is nil.
func addQuantity(list corev1.ResourceList, resourceName corev1.ResourceName, amount *resource.Quantity) {
	if amount != nil {
		sum := list[resourceName]
		sum.Add(amount.DeepCopy())
		list[resourceName] = sum
	}
}

// The status of a pod can refer only to the claims in its spec.
var extendedWithNodeResources = plugin.RefuseFinal(name, "devices that take node resources need a resource claim instead of an extended resource")

// RequestsOn implements plugin.Estimator.
func (f *Plugin) RequestsOn(p *cluster.Pod, node *cluster.Node, o plugin.Objects) (cluster.Resources, bool) {
	if !f.gates.NodeAllocatableResources {
		return cluster.Resources{}, false
	}
	n, err := f.read(p, o)
	if n == nil || err != nil {
		return cluster.Resources{}, false
	}
	fresh, reason := n.allocate(node)
	if reason != nil {
		return cluster.Resources{}, false
	}
	bound, _ := n.boundPod(node, fresh)
	if bound == nil {
		return cluster.Resources{}, false
	}
	return cluster.OfPod(bound), true
}

// fitNodeResources is like boundPod, and also checks that the node has room.
func (n *needs) fitNodeResources(node *cluster.Node, fresh []allocation) (*corev1.Pod, *plugin.Reason) {
	bound, reason := n.boundPod(node, fresh)
	if bound == nil {
		return nil, reason
	}
	if reason := insufficient(node, cluster.OfPod(bound)); reason != nil {
		return nil, reason
	}
	return bound, nil
}

// boundPod returns the pod as it will be on the node with its old and new allocations. It returns nil if they take no node
// resources, or with the reason if the pod cannot have them.
func (n *needs) boundPod(node *cluster.Node, fresh []allocation) (*corev1.Pod, *plugin.Reason) {
	index := n.nodeResources()
	if len(index) == 0 {
		return nil, nil
	}
	all := slices.Clone(fresh)
	for _, c := range n.allocated {
		all = append(all, allocation{claim: c.ResourceClaim, result: c.Status.Allocation})
	}
	var claims []deviceresources.Claim
	for _, a := range all {
		sum, err := index.sum(a.result)
		if err != nil {
			return nil, plugin.RefuseFinal(name, err.Error())
		}
		if len(sum.Mapped)+len(sum.PerPod)+len(sum.PerContainer) == 0 {
			continue
		}
		if a.uses != nil {
			return nil, extendedWithNodeResources
		}
		sum.Name, sum.Containers = a.claim.Name, containersUsing(n.pod.Pod, a.claim.Name)
		claims = append(claims, sum)
	}
	if len(claims) == 0 {
		return nil, nil
	}
	slices.SortFunc(claims, func(a, b deviceresources.Claim) int { return strings.Compare(a.Name, b.Name) })
	bound := deviceresources.With(n.pod.Pod, claims)
	bound.Spec.NodeName = node.Name
	if err := checkPodLevelResources(bound); err != nil {
		return nil, plugin.RefuseFinal(name, err.Error())
	}
	return bound, nil
}

// containersUsing lists each container once, even if it refers to several requests of the claim.
func containersUsing(pod *corev1.Pod, claimName string) (containers []string) {
	var entries []string
	for i := range pod.Spec.ResourceClaims {
		entry := &pod.Spec.ResourceClaims[i]
		if resolved, _, err := resourceclaim.Name(pod, entry); err == nil && resolved != nil && *resolved == claimName {
			entries = append(entries, entry.Name)
		}
	}
	for _, c := range slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers) {
		if slices.ContainsFunc(c.Resources.Claims, func(r corev1.ResourceClaim) bool { return slices.Contains(entries, r.Name) }) {
			containers = append(containers, c.Name)
		}
	}
	return containers
}

func isHugePages(resourceName corev1.ResourceName) bool {
	return strings.HasPrefix(string(resourceName), corev1.ResourceHugePagesPrefix)
}

// checkPodLevelResources checks that spec.resources covers the containers and the devices. The API server has checked it
// only for the containers, and a pod-level request replaces the sum in which the devices count.
func checkPodLevelResources(pod *corev1.Pod) error {
	budget := pod.Spec.Resources
	if budget == nil {
		return nil
	}
	options := deviceresources.Include(resourcehelper.PodResourcesOptions{})
	requests, limits := resourcehelper.AggregateContainerRequests(pod, options), resourcehelper.AggregateContainerLimits(pod, options)
	for _, resourceName := range slices.Sorted(maps.Keys(budget.Requests)) {
		if needed := requests[resourceName]; needed.Cmp(budget.Requests[resourceName]) > 0 {
			return fmt.Errorf("the pod-level request for %s is below the %s that its containers and devices need", resourceName, &needed)
		}
	}
	for _, resourceName := range slices.Sorted(maps.Keys(budget.Limits)) {
		needed := limits[resourceName]
		if !isHugePages(resourceName) { // Only huge pages cannot be overcommitted within the pod.
			needed = highestContainerLimit(pod, resourceName)
		}
		if needed.Cmp(budget.Limits[resourceName]) > 0 {
			return fmt.Errorf("the pod-level limit for %s is below the %s that its containers and devices need", resourceName, &needed)
		}
	}
	return nil
}

func highestContainerLimit(pod *corev1.Pod, resourceName corev1.ResourceName) (highest resource.Quantity) {
	for i := range pod.Spec.Containers {
		c := &pod.Spec.Containers[i]
		own, isLimited := c.Resources.Limits[resourceName]
		if !isLimited {
			continue
		}
		limit := own.DeepCopy()
		limit.Add(deviceresources.ContainerLimits(pod, c.Name)[resourceName])
		if limit.Cmp(highest) > 0 {
			highest = limit
		}
	}
	return highest
}

// insufficient returns nil if the node has room for those requests that devices can raise.
func insufficient(node *cluster.Node, want cluster.Resources) *plugin.Reason {
	// NodeResourcesFit knows which changes make room, so pods that only lack devices are not woken by them.
	reason := plugin.Reason{Plugin: name, Related: "NodeResourcesFit"}
	check := func(resourceName corev1.ResourceName, amount, allocatable, requested int64) {
		if amount > 0 && amount > allocatable-requested {
			reason.Texts = append(reason.Texts, "Insufficient "+string(resourceName))
			reason.Final = reason.Final || amount > allocatable
		}
	}
	has, used := &node.Allocatable, &node.Requested
	check(corev1.ResourceCPU, want.MilliCPU, has.MilliCPU, used.MilliCPU)
	check(corev1.ResourceMemory, want.Memory, has.Memory, used.Memory)
	check(corev1.ResourceEphemeralStorage, want.EphemeralStorage, has.EphemeralStorage, used.EphemeralStorage)
	for _, scalar := range slices.Sorted(maps.Keys(want.Scalars)) {
		if isHugePages(scalar) {
			check(scalar, want.Scalars[scalar], has.Scalars[scalar], used.Scalars[scalar])
		}
	}
	if reason.Texts == nil {
		return nil
	}
	return &reason
}

// writeNodeResources stores the pod's device resources in its status, where the node and later schedulers read them.
func writeNodeResources(ctx context.Context, client kubernetes.Interface, pod *corev1.Pod) error {
	patch, err := deviceresources.MergePatch(pod)
	if err != nil {
		return fmt.Errorf("encode the node resources of the pod's devices: %w", err)
	}
	_, err = client.CoreV1().Pods(pod.Namespace).Patch(ctx, pod.Name, types.MergePatchType, patch, metav1.PatchOptions{}, "status")
	if err != nil {
		return fmt.Errorf("write the node resources of the pod's devices to its status: %w", err)
	}
	return nil
}
