package loadbalancer

import (
	"fmt"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/announce/pool"
	"github.com/tripod-cluster/tripod/controllers/runtime"
)

// lacks says in words what a Service lacks of addresses; empty: nothing.
func (a answer) lacks() string {
	var out []string
	if a.why != "" {
		out = append(out, a.why)
	}
	for _, addr := range a.outside {
		out = append(out, fmt.Sprintf("%s is in no AddressPool for this Service any more; it keeps the address until it asks for another (annotation %s) or is made anew", addr, pool.AddressesKey))
	}
	for _, addr := range a.unrouted {
		out = append(out, fmt.Sprintf("routers are not told of %s before it is in a pool again", addr))
	}
	return strings.Join(out, "; ")
}

// tell makes an event when a Service lacks something else than before.
func (c *controller) tell(o *corev1.Service, a answer) {
	what := a.lacks()
	c.mu.Lock()
	was := c.said[o.UID]
	if c.said[o.UID] = a; what == "" && a.unheard == "" && a.unserved == "" {
		delete(c.said, o.UID)
	}
	c.mu.Unlock()
	if a.unheard != "" && a.unheard != was.unheard {
		c.events.Event(o, corev1.EventTypeWarning, "NotAnnounced", a.unheard)
	}
	if a.unserved != "" && a.unserved != was.unserved {
		c.events.Event(o, corev1.EventTypeWarning, "NotAnnounced", a.unserved)
	}
	if what == "" || what == was.lacks() {
		return
	}
	reason := "NoAddress"
	if a.why == "" {
		reason = "AddressOutsidePools"
	}
	c.events.Event(o, corev1.EventTypeWarning, reason, what)
}

// explain says what a Service waits for.
func (c *controller) explain(namespace, name string) ([]runtime.Wait, error) {
	o, err := c.services.Services(namespace).Get(name)
	if err != nil {
		return nil, err
	}
	waits := runtime.DeletionWaits(o)
	if o.Spec.Type != corev1.ServiceTypeLoadBalancer {
		return waits, nil
	}
	c.mu.Lock()
	said := c.said[o.UID]
	c.mu.Unlock()
	what := said.lacks()
	if what == "" && len(o.Status.LoadBalancer.Ingress) == 0 {
		what = "no AddressPool is for Services of its loadBalancerClass: make one, or have the load balancer of that class see to it"
		if o.Spec.LoadBalancerClass == nil {
			what = "no AddressPool is for Services without a loadBalancerClass: make one without, or give the Service that of a pool"
		}
	}
	if what != "" {
		waits = append(waits, runtime.Wait{For: "an address: " + what, By: "controller loadbalancer"})
	}
	if said.unheard != "" {
		waits = append(waits, runtime.Wait{For: "a router: " + said.unheard, By: "you"})
	}
	if said.unserved != "" {
		waits = append(waits, runtime.Wait{For: "a node: " + said.unserved, By: "you"})
	}
	if on := c.endpointNodes(o); on != nil && len(on) == 0 && signed(o) {
		waits = append(waits, runtime.Wait{For: "a ready pod: with externalTrafficPolicy Local, only a node that has one announces the address", By: "you"})
	}
	return waits, nil
}
