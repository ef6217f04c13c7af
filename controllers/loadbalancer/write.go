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

	"github.com/tripod-cluster/tripod/announce/pool"
	"github.com/tripod-cluster/tripod/controllers/runtime"
)

// finalizer is Kubernetes' sign that a Service has a load balancer. Other controllers use it too: it is touched only on
// Services that are signed, or get an address.
const finalizer = "service.kubernetes.io/load-balancer-cleanup"

// ownFinalizer stands beside it and says whose it is. The mark cannot: many programs that keep a Service replace all its
// annotations, and leave its finalizers.
const ownFinalizer = pool.Group + "/address"

// signed tells whether a Service has something that this controller must take away in the end.
func signed(o *corev1.Service) bool {
	return o.Annotations[pool.GivenKey] != "" || slices.Contains(o.Finalizers, ownFinalizer)
}

// write is what is known of a Service beyond the cache.
type write struct {
	last *corev1.Service // a version that the cache may not have yet
	// open is a request of which nobody knows whether it was carried out. It was for the version over, so that it
	// cannot be any more once there is another.
	open  []byte
	over  string
	given []pool.Given
}

// latest is the newest version of a Service that is known. A request whose outcome is not is made again; where it is
// open still, tried is what the Service may have by it.
func (c *controller) latest(ctx context.Context, s *corev1.Service) (_ *corev1.Service, tried []pool.Given, err error) {
	w, ok := c.written[s.UID]
	if !ok {
		return s, nil, nil
	}
	if w.last != nil && older(s, w.last) {
		s = w.last
	}
	if w.open != nil && s.ResourceVersion == w.over {
		if s, err = c.send(ctx, s, w.open, w.given); err != nil && c.written[s.UID].open != nil {
			return s, w.given, err
		}
		return s, nil, err
	}
	if s != w.last {
		delete(c.written, s.UID)
	}
	return s, nil, nil
}

// older tells whether a is an earlier version of b.
func older(a, b *corev1.Service) bool {
	order, err := resourceversion.CompareResourceVersion(a.ResourceVersion, b.ResourceVersion)
	return err == nil && order < 0
}

// send writes a Service's status and returns the version that is there then, as far as it is known.
func (c *controller) send(ctx context.Context, o *corev1.Service, patch []byte, given []pool.Given) (*corev1.Service, error) {
	w := c.written[o.UID]
	next, err := c.client.CoreV1().Services(o.Namespace).Patch(ctx, o.Name, types.MergePatchType, patch, metav1.PatchOptions{}, "status")
	switch {
	case err == nil:
		c.written[o.UID] = write{last: next}
		return next, nil
	case apierrors.IsNotFound(err):
		delete(c.written, o.UID)
		return o, nil
	case apierrors.IsInvalid(err) || apierrors.IsForbidden(err) || apierrors.IsBadRequest(err):
		c.written[o.UID] = write{last: w.last}
	case apierrors.IsConflict(err): // somebody else's change, or this one, carried out before
		if now, gerr := c.client.CoreV1().Services(o.Namespace).Get(ctx, o.Name, metav1.GetOptions{}); gerr == nil && now.UID == o.UID {
			c.written[o.UID] = write{last: now}
			return now, runtime.Silent(err)
		}
		c.written[o.UID] = write{last: w.last, open: patch, over: o.ResourceVersion, given: given}
	default:
		c.written[o.UID] = write{last: w.last, open: patch, over: o.ResourceVersion, given: given}
	}
	return o, fmt.Errorf("give Service %s/%s its address: %w", o.Namespace, o.Name, err)
}

func (c *controller) forget(list []*corev1.Service) {
	there := map[types.UID]bool{}
	for _, s := range list {
		there[s.UID] = true
	}
	for uid := range c.written {
		if !there[uid] {
			delete(c.written, uid)
		}
	}
}

// give writes the addresses that a Service is to have, and tells what it lacks.
func (c *controller) give(ctx context.Context, o *corev1.Service, s *service, a answer) error {
	c.tell(o, a)
	mark := pool.WriteGiven(a.given)
	var ingress []corev1.LoadBalancerIngress
	vip := corev1.LoadBalancerIPModeVIP
	for _, g := range a.given {
		ingress = append(ingress, corev1.LoadBalancerIngress{IP: g.Addr.String(), IPMode: &vip})
	}
	// A Service that is deleted and stays for others' finalizers has its address to the end.
	guarded := mark != "" && o.DeletionTimestamp == nil
	settled := guarded == slices.Contains(o.Finalizers, ownFinalizer) && (mark == "" || guarded == slices.Contains(o.Finalizers, finalizer))
	terms := ""
	if mark != "" && s.share != "" {
		terms = s.terms()
	}
	settled = settled && terms == s.granted && slices.Equal(a.displaced, s.displaced)
	if o.Annotations[pool.GivenKey] == mark && reflect.DeepEqual(o.Status.LoadBalancer.Ingress, ingress) && settled {
		return nil
	}
	// One request for both: nodes announce what both say.
	status := map[string]any{"loadBalancer": map[string]any{"ingress": ingress}, "conditions": withTerms(o, terms)}
	patch, err := json.Marshal(map[string]any{"metadata": marked(o, mark, a.displaced, guarded), "status": status})
	if err != nil {
		return err
	}
	if _, err := c.send(ctx, o, patch, a.given); err != nil {
		return err
	}
	for _, why := range a.lost {
		c.events.Event(o, corev1.EventTypeWarning, "AddressLost", why)
	}
	for _, g := range a.given {
		if !slices.ContainsFunc(s.has, func(h pool.Given) bool { return h.Addr == g.Addr }) {
			c.events.Eventf(o, corev1.EventTypeNormal, "AddressAssigned", "%s, of AddressPool %s", g.Addr, g.Pool)
		}
	}
	return nil
}

// release takes mark and finalizers from a Service that is ours no more: of another type, or somebody else's.
func (c *controller) release(ctx context.Context, o *corev1.Service) error {
	c.tell(o, answer{})
	if !signed(o) {
		return nil
	}
	patch, err := json.Marshal(map[string]any{"metadata": marked(o, "", nil, false), "status": map[string]any{"conditions": withTerms(o, "")}})
	if err == nil {
		_, err = c.send(ctx, o, patch, nil)
	}
	return err
}

// marked is the metadata of a patch to this version of a Service.
func marked(o *corev1.Service, mark string, displaced []netip.Addr, guarded bool) map[string]any {
	annotations := map[string]any{pool.GivenKey: nil, displacedKey: nil}
	if len(displaced) > 0 {
		annotations[displacedKey] = joinAddrs(displaced)
	}
	if mark != "" {
		annotations[pool.GivenKey] = mark
	}
	finalizers := slices.DeleteFunc(slices.Clone(o.Finalizers), func(f string) bool { return f == finalizer || f == ownFinalizer })
	if guarded {
		finalizers = append(finalizers, finalizer, ownFinalizer)
	}
	return map[string]any{"resourceVersion": o.ResourceVersion, "uid": o.UID, "annotations": annotations, "finalizers": finalizers}
}
