package loadbalancer

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"reflect"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/resourceversion"

	"github.com/tripod-cluster/tripod/api/pool"
	"github.com/tripod-cluster/tripod/controllers/runtime"
)

// finalizer is Kubernetes' standard finalizer for Services with a load balancer. Other controllers use it too, so it is
// only changed on Services that this controller manages or assigns an address to.
const finalizer = "service.kubernetes.io/load-balancer-cleanup"

// ownFinalizer accompanies finalizer and shows that this controller added it. The annotation cannot do that, because
// many tools replace all annotations of a Service but keep its finalizers.
const ownFinalizer = pool.Group + "/address"

// isManaged reports whether a Service has this controller's annotation or finalizer, which it must eventually remove.
func isManaged(o *corev1.Service) bool {
	return o.Annotations[pool.GivenKey] != "" || slices.Contains(o.Finalizers, ownFinalizer)
}

// writeState is what the controller knows about a Service beyond the cache.
type writeState struct {
	latestKnownService *corev1.Service // a version that the cache may not have yet
	// pendingPatch is a patch whose outcome is unknown. It is conditional on baseResourceVersion, so it can no longer take
	// effect once the Service has another resource version.
	pendingPatch        []byte
	baseResourceVersion string
	addresses           []pool.Allocation
}

// latestService returns the newest known version of a Service. It retries a patch whose outcome is unknown. If the outcome is
// still unknown, unconfirmed lists the addresses in that patch.
func (c *controller) latestService(ctx context.Context, s *corev1.Service) (_ *corev1.Service, unconfirmed []pool.Allocation, err error) {
	w, ok := c.uncachedWrites[s.UID]
	if !ok {
		return s, nil, nil
	}
	if w.latestKnownService != nil && isOlderVersion(s, w.latestKnownService) {
		s = w.latestKnownService
	}
	if w.pendingPatch != nil && s.ResourceVersion == w.baseResourceVersion {
		if s, err = c.patchStatus(ctx, s, w.pendingPatch, w.addresses); err != nil && c.uncachedWrites[s.UID].pendingPatch != nil {
			return s, w.addresses, err
		}
		return s, nil, err
	}
	if s != w.latestKnownService {
		delete(c.uncachedWrites, s.UID)
	}
	return s, nil, nil
}

// isOlderVersion reports whether a is an earlier version of b.
func isOlderVersion(a, b *corev1.Service) bool {
	order, err := resourceversion.CompareResourceVersion(a.ResourceVersion, b.ResourceVersion)
	return err == nil && order < 0
}

// patchStatus patches a Service's status and returns the newest known version of the Service.
func (c *controller) patchStatus(ctx context.Context, o *corev1.Service, patch []byte, addresses []pool.Allocation) (*corev1.Service, error) {
	w := c.uncachedWrites[o.UID]
	next, err := c.client.CoreV1().Services(o.Namespace).Patch(ctx, o.Name, types.MergePatchType, patch, metav1.PatchOptions{}, "status")
	switch {
	case err == nil:
		c.uncachedWrites[o.UID] = writeState{latestKnownService: next}
		return next, nil
	case apierrors.IsNotFound(err):
		delete(c.uncachedWrites, o.UID)
		return o, nil
	case apierrors.IsInvalid(err) || apierrors.IsForbidden(err) || apierrors.IsBadRequest(err):
		c.uncachedWrites[o.UID] = writeState{latestKnownService: w.latestKnownService}
	case apierrors.IsConflict(err): // another client's change, or an earlier attempt of this patch
		if now, gerr := c.client.CoreV1().Services(o.Namespace).Get(ctx, o.Name, metav1.GetOptions{}); gerr == nil && now.UID == o.UID {
			c.uncachedWrites[o.UID] = writeState{latestKnownService: now}
			return now, runtime.Silent(err)
		}
		c.uncachedWrites[o.UID] = writeState{latestKnownService: w.latestKnownService, pendingPatch: patch, baseResourceVersion: o.ResourceVersion, addresses: addresses}
	default:
		c.uncachedWrites[o.UID] = writeState{latestKnownService: w.latestKnownService, pendingPatch: patch, baseResourceVersion: o.ResourceVersion, addresses: addresses}
	}
	return o, fmt.Errorf("assign an address to Service %s/%s: %w", o.Namespace, o.Name, err)
}

func (c *controller) forgetDeletedServices(list []*corev1.Service) {
	exists := map[types.UID]bool{}
	for _, s := range list {
		exists[s.UID] = true
	}
	for uid := range c.uncachedWrites {
		if !exists[uid] {
			delete(c.uncachedWrites, uid)
		}
	}
}

// applyAllocation writes a Service's addresses and reports its problems.
func (c *controller) applyAllocation(ctx context.Context, o *corev1.Service, s *service, a allocation) error {
	c.reportProblems(o, a)
	annotation := pool.FormatAllocations(a.addresses)
	var ingress []corev1.LoadBalancerIngress
	vip := corev1.LoadBalancerIPModeVIP
	for _, g := range a.addresses {
		ingress = append(ingress, corev1.LoadBalancerIngress{IP: g.Addr.String(), IPMode: &vip})
	}
	// A deleted Service that other finalizers hold keeps its address until it is gone.
	needsFinalizers := annotation != "" && o.DeletionTimestamp == nil
	upToDate := needsFinalizers == slices.Contains(o.Finalizers, ownFinalizer) && (annotation == "" || needsFinalizers == slices.Contains(o.Finalizers, finalizer))
	terms := ""
	if annotation != "" && s.shareKey != "" {
		terms = s.sharingDigest()
	}
	upToDate = upToDate && terms == s.grantedSharingDigest && slices.Equal(a.lostSharedAddrs, s.lostSharedAddrs)
	if o.Annotations[pool.GivenKey] == annotation && reflect.DeepEqual(o.Status.LoadBalancer.Ingress, ingress) && upToDate {
		return nil
	}
	// Write the annotation and the status in one request, because nodes only announce addresses that are in both.
	status := map[string]any{"loadBalancer": map[string]any{"ingress": ingress}, "conditions": conditionsWithSharingDigest(o, terms)}
	patch, err := json.Marshal(map[string]any{"metadata": metadataPatch(o, annotation, a.lostSharedAddrs, needsFinalizers), "status": status})
	if err != nil {
		return err
	}
	if _, err := c.patchStatus(ctx, o, patch, a.addresses); err != nil {
		return err
	}
	for _, why := range a.lostAddrMessages {
		c.events.Event(o, corev1.EventTypeWarning, "AddressLost", why)
	}
	for _, g := range a.addresses {
		if !slices.ContainsFunc(s.assignedAddrs, func(h pool.Allocation) bool { return h.Addr == g.Addr }) {
			c.events.Eventf(o, corev1.EventTypeNormal, "AddressAssigned", "assigned %s from AddressPool %s", g.Addr, g.Pool)
		}
	}
	return nil
}

// stopManagingService removes the annotation and finalizers from a Service that changed its type or now belongs to another load
// balancer.
func (c *controller) stopManagingService(ctx context.Context, o *corev1.Service) error {
	c.reportProblems(o, allocation{})
	if !isManaged(o) {
		return nil
	}
	patch, err := json.Marshal(map[string]any{"metadata": metadataPatch(o, "", nil, false), "status": map[string]any{"conditions": conditionsWithSharingDigest(o, "")}})
	if err == nil {
		_, err = c.patchStatus(ctx, o, patch, nil)
	}
	return err
}

// metadataPatch builds the metadata of a patch that is conditional on this version of the Service.
func metadataPatch(o *corev1.Service, annotation string, displaced []netip.Addr, needsFinalizers bool) map[string]any {
	annotations := map[string]any{pool.GivenKey: nil, lostSharedAddrsAnnotation: nil}
	if len(displaced) > 0 {
		annotations[lostSharedAddrsAnnotation] = joinAddrs(displaced)
	}
	if annotation != "" {
		annotations[pool.GivenKey] = annotation
	}
	finalizers := slices.DeleteFunc(slices.Clone(o.Finalizers), func(f string) bool { return f == finalizer || f == ownFinalizer })
	if needsFinalizers {
		finalizers = append(finalizers, finalizer, ownFinalizer)
	}
	return map[string]any{"resourceVersion": o.ResourceVersion, "uid": o.UID, "annotations": annotations, "finalizers": finalizers}
}
