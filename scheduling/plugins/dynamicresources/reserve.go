package dynamicresources

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/util/retry"
	"k8s.io/dynamic-resource-allocation/resourceclaim"

	"github.com/tripod-cluster/tripod/internal/kube/deviceresources"
	"github.com/tripod-cluster/tripod/scheduling/cluster"
	"github.com/tripod-cluster/tripod/scheduling/plugin"
)

// reservation holds the devices that were found for the pod's claims, and
// reserves those of claims that had theirs.
type reservation struct {
	pod     *corev1.Pod
	claims  []allocation // result is nil where the claim has its devices
	objects plugin.Objects
	timeout time.Duration
	// amended is the pod with the node resources of its devices. It is nil if the status needs no change.
	amended *corev1.Pod
}

// Reserve holds the devices that the node has for the pod.
func (f *Plugin) Reserve(p *cluster.Pod, n *cluster.Node, o plugin.Objects) (plugin.Reservation, error) {
	need, err := f.read(p, o)
	if need == nil || err != nil {
		return nil, err
	}
	all, r := need.allocate(n)
	if r != nil {
		return nil, errors.New(r.Texts[0])
	}
	amended, r := need.fitNodeResources(n, all)
	if r != nil {
		return nil, errors.New(r.Texts[0])
	}
	if amended == nil && deviceresources.Present(p.Pod) { // An earlier attempt could not clear them.
		amended = deviceresources.With(p.Pod, nil)
	}
	held := o.Held()
	for _, a := range all {
		held.Allocations[heldAs(a.claim)] = a.result
	}
	for _, c := range need.allocated {
		all = append(all, allocation{claim: c.ResourceClaim, exclusive: need.nodeResources().hasMapping(c.Status.Allocation)})
	}
	if len(all) == 0 {
		return nil, nil
	}
	return &reservation{pod: p.Pod, claims: all, objects: o, timeout: f.binds, amended: amended}, nil
}

// Amended implements plugin.Amender.
func (r *reservation) Amended() *corev1.Pod { return r.amended }

// Release lets go of what was held: the cache has it, or it is given up.
func (r *reservation) Release() {
	for _, a := range r.claims {
		if a.result != nil {
			delete(r.objects.Held().Allocations, heldAs(a.claim))
		}
	}
}

// Commit writes allocations and reservations, and waits until the cache has them
// and the devices are attached.
func (r *reservation) Commit(ctx context.Context, client kubernetes.Interface) error {
	for i := range r.claims {
		if err := r.write(ctx, client, &r.claims[i]); err != nil {
			return err
		}
	}
	if r.amended != nil {
		if err := writeNodeResources(ctx, client, r.amended); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, r.timeout)
	defer cancel()
	var last string
	err := wait.Backoff{Duration: 2 * time.Millisecond, Factor: 2, Steps: 10, Cap: time.Second}.DelayFunc().Until(ctx, true, true, func(context.Context) (bool, error) {
		for _, a := range r.claims {
			c := r.objects.ResourceClaim(a.claim.Namespace, a.claim.Name)
			last = a.claim.Name
			if c == nil || c.UID != a.claim.UID || c.Status.Allocation == nil || !resourceclaim.IsReservedForPod(r.pod, c, false) {
				return false, nil
			}
			if ok, err := attached(c); !ok || err != nil {
				return false, err
			}
		}
		return true, nil
	})
	if wait.Interrupted(err) {
		return fmt.Errorf("resource claim %s has no attached devices after %v", last, r.timeout)
	}
	return err
}

// write reserves a claim for the pod, with its devices where they are new.
func (r *reservation) write(ctx context.Context, client kubernetes.Interface, a *allocation) error {
	api := client.ResourceV1().ResourceClaims(r.pod.Namespace)
	fail := func(err error) error { return fmt.Errorf("reserve resource claim %s: %w", a.claim.Name, err) }
	c := a.claim.DeepCopy()
	if c.Name == "" { // it is for extended resources
		var err error
		if c, err = api.Create(ctx, c, metav1.CreateOptions{}); err != nil {
			return fmt.Errorf("create a resource claim for extended resources: %w", err)
		}
		a.claim = c
		if err := r.tell(ctx, client, a); err != nil {
			return fail(err)
		}
	}
	if resourceclaim.IsReservedForPod(r.pod, c, false) {
		return nil
	}
	err := retry.RetryOnConflict(retry.DefaultBackoff, func() error {
		if c == nil {
			var err error
			if c, err = api.Get(ctx, a.claim.Name, metav1.GetOptions{}); err != nil {
				return err
			}
		}
		next := c.DeepCopy()
		c = nil // after a conflict it is read again
		switch {
		case next.UID != a.claim.UID || next.DeletionTimestamp != nil:
			return errors.New("it was deleted meanwhile")
		case a.result == nil && next.Status.Allocation == nil:
			return errors.New("it was deallocated meanwhile")
		case a.result != nil && next.Status.Allocation != nil:
			return errors.New("another client allocated it meanwhile")
		case a.exclusive && hasOtherConsumer(next, r.pod.UID):
			return errors.New("another pod reserved it meanwhile")
		}
		if a.result != nil {
			if !slices.Contains(next.Finalizers, resourcev1.Finalizer) {
				next.Finalizers = append(next.Finalizers, resourcev1.Finalizer)
				var err error
				if next, err = api.Update(ctx, next, metav1.UpdateOptions{}); err != nil {
					return err
				}
			}
			next.Status.Allocation = a.result.DeepCopy()
			now := metav1.Now()
			next.Status.Allocation.AllocationTimestamp = &now
		}
		next.Status.ReservedFor = append(next.Status.ReservedFor, resourcev1.ResourceClaimConsumerReference{Resource: "pods", Name: r.pod.Name, UID: r.pod.UID})
		_, err := api.UpdateStatus(ctx, next, metav1.UpdateOptions{})
		return err
	})
	if err != nil {
		return fail(err)
	}
	return nil
}

// tell writes into the pod's status which claim has its extended resources.
func (r *reservation) tell(ctx context.Context, client kubernetes.Interface, a *allocation) error {
	patch, err := json.Marshal(map[string]any{"metadata": map[string]any{"uid": r.pod.UID}, "status": map[string]any{
		"extendedResourceClaimStatus": corev1.PodExtendedResourceClaimStatus{ResourceClaimName: a.claim.Name, RequestMappings: a.uses}}})
	if err != nil {
		return err
	}
	_, err = client.CoreV1().Pods(r.pod.Namespace).Patch(ctx, r.pod.Name, types.StrategicMergePatchType, patch, metav1.PatchOptions{}, "status")
	return err
}

// Undo takes the pod off its claims. They keep their devices: whoever needs those
// elsewhere frees them.
func (r *reservation) Undo(ctx context.Context, client kubernetes.Interface) error {
	var errs []error
	if r.amended != nil {
		if err := writeNodeResources(ctx, client, deviceresources.With(r.pod, nil)); !apierrors.IsNotFound(err) {
			errs = append(errs, err)
		}
	}
	for _, a := range r.claims {
		switch {
		case a.claim.Name == "": // not made yet
		case isMade(a.claim):
			errs = append(errs, remove(ctx, client, a.claim))
		default:
			patch := fmt.Sprintf(`{"metadata":{"uid":%q},"status":{"reservedFor":[{"$patch":"delete","uid":%q}]}}`, a.claim.UID, r.pod.UID)
			_, err := client.ResourceV1().ResourceClaims(a.claim.Namespace).Patch(ctx, a.claim.Name, types.StrategicMergePatchType, []byte(patch), metav1.PatchOptions{}, "status")
			if err != nil && !apierrors.IsNotFound(err) {
				errs = append(errs, fmt.Errorf("remove the reservation of pod %s from resource claim %s: %w", r.pod.Name, a.claim.Name, err))
			}
		}
	}
	return errors.Join(errs...)
}

// remove deletes a claim that was made for extended resources, with what protects
// it.
func remove(ctx context.Context, client kubernetes.Interface, c *resourcev1.ResourceClaim) error {
	api := client.ResourceV1().ResourceClaims(c.Namespace)
	err := retry.RetryOnConflict(retry.DefaultBackoff, func() error {
		now, err := api.Get(ctx, c.Name, metav1.GetOptions{})
		if err != nil || now.UID != c.UID {
			return err
		}
		now.Finalizers = slices.DeleteFunc(now.Finalizers, func(f string) bool { return f == resourcev1.Finalizer })
		if _, err = api.Update(ctx, now, metav1.UpdateOptions{}); err != nil {
			return err
		}
		return api.Delete(ctx, c.Name, metav1.DeleteOptions{Preconditions: metav1.NewUIDPreconditions(string(c.UID))})
	})
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("delete resource claim %s: %w", c.Name, err)
	}
	return nil
}

// Free gives up the devices of a claim that nobody but the pod wants, where they
// keep it from a node; or the claim that an earlier attempt has left.
func (f *Plugin) Free(p *cluster.Pod, nodes []*cluster.Node, o plugin.Objects) func(context.Context, kubernetes.Interface) error {
	n, err := f.read(p, o)
	if n == nil || err != nil {
		return nil
	}
	if n.stale != nil {
		return func(ctx context.Context, client kubernetes.Interface) error { return remove(ctx, client, n.stale) }
	}
	for _, c := range n.allocated {
		if hasOtherConsumer(c.ResourceClaim, p.UID) ||
			!slices.ContainsFunc(nodes, func(n *cluster.Node) bool { return !c.reaches(n.Node) }) {
			continue
		}
		return func(ctx context.Context, client kubernetes.Interface) error {
			next := c.DeepCopy()
			next.Status = resourcev1.ResourceClaimStatus{}
			if _, err := client.ResourceV1().ResourceClaims(c.Namespace).UpdateStatus(ctx, next, metav1.UpdateOptions{}); err != nil {
				return fmt.Errorf("free the devices of resource claim %s: %w", c.Name, err)
			}
			return nil
		}
	}
	return nil
}

func hasOtherConsumer(c *resourcev1.ResourceClaim, pod types.UID) bool {
	return slices.ContainsFunc(c.Status.ReservedFor, func(r resourcev1.ResourceClaimConsumerReference) bool { return r.UID != pod })
}

// attached says whether all devices of a claim are ready for the pod to start; an
// error that one never will be.
func attached(c *resourcev1.ResourceClaim) (bool, error) {
	all := true
	for _, r := range c.Status.Allocation.Devices.Results {
		if len(r.BindingConditions) == 0 {
			continue
		}
		i := slices.IndexFunc(c.Status.Devices, func(d resourcev1.AllocatedDeviceStatus) bool {
			return d.Driver == r.Driver && d.Pool == r.Pool && d.Device == r.Device
		})
		if i < 0 {
			all = false
			continue
		}
		conditions := c.Status.Devices[i].Conditions
		for _, t := range r.BindingFailureConditions {
			if x := meta.FindStatusCondition(conditions, t); x != nil && x.Status == metav1.ConditionTrue {
				return false, fmt.Errorf("device %s of resource claim %s cannot be attached: %s: %s", r.Device, c.Name, x.Reason, x.Message)
			}
		}
		all = all && !slices.ContainsFunc(r.BindingConditions, func(t string) bool { return !meta.IsStatusConditionTrue(conditions, t) })
	}
	return all, nil
}

// overdue says whether the devices of a claim should have been attached by now.
func (f *Plugin) overdue(c *resourcev1.ResourceClaim) bool {
	t := c.Status.Allocation.AllocationTimestamp
	return t != nil && time.Since(t.Time) > f.binds
}
