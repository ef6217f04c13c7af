package loadbalancer

import (
	"fmt"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/pool"
	"github.com/tripod-cluster/tripod/controllers/runtime"
)

// problems describes what is wrong with a Service's addresses, or returns "".
func (a allocation) problems() string {
	var out []string
	if a.missingAddrReason != "" {
		out = append(out, a.missingAddrReason)
	}
	for _, addr := range a.addrsOutsidePools {
		out = append(out, fmt.Sprintf("%s is no longer in an AddressPool for this Service; the Service keeps the address until it requests another (annotation %s) or is recreated", addr, pool.AddressesKey))
	}
	for _, addr := range a.unadvertisedAddrs {
		out = append(out, fmt.Sprintf("%s is not advertised over BGP until it is in a pool again", addr))
	}
	return strings.Join(out, "; ")
}

// reportProblems records an event when the problems of a Service change.
func (c *controller) reportProblems(o *corev1.Service, a allocation) {
	problem := a.problems()
	c.mu.Lock()
	previous := c.reportedProblems[o.UID]
	if c.reportedProblems[o.UID] = a; problem == "" && a.bgpProblems == "" && a.announceProblem == "" {
		delete(c.reportedProblems, o.UID)
	}
	c.mu.Unlock()
	if a.bgpProblems != "" && a.bgpProblems != previous.bgpProblems {
		c.events.Event(o, corev1.EventTypeWarning, "NotAnnounced", a.bgpProblems)
	}
	if a.announceProblem != "" && a.announceProblem != previous.announceProblem {
		c.events.Event(o, corev1.EventTypeWarning, "NotAnnounced", a.announceProblem)
	}
	if problem == "" || problem == previous.problems() {
		return
	}
	reason := "NoAddress"
	if a.missingAddrReason == "" {
		reason = "AddressOutsidePools"
	}
	c.events.Event(o, corev1.EventTypeWarning, reason, problem)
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
	reported := c.reportedProblems[o.UID]
	c.mu.Unlock()
	problem := reported.problems()
	if problem == "" && len(o.Status.LoadBalancer.Ingress) == 0 {
		problem = "no AddressPool matches its loadBalancerClass: create one, or let the load balancer of that class assign an address"
		if o.Spec.LoadBalancerClass == nil {
			problem = "no AddressPool serves Services without a loadBalancerClass: create a pool without a class, or set the Service's class to that of a pool"
			if known := c.pools.Load(); known != nil && len(known.pools.ListKeys()) == 0 {
				problem = "the cluster has no AddressPool: create one with free addresses of the nodes' network (see `kubectl explain addresspool.spec`)"
			}
		}
	}
	if problem != "" {
		waits = append(waits, runtime.Wait{For: "an address: " + problem, By: "controller loadbalancer"})
	}
	if reported.bgpProblems != "" {
		waits = append(waits, runtime.Wait{For: "a router: " + reported.bgpProblems, By: "you"})
	}
	if reported.announceProblem != "" {
		waits = append(waits, runtime.Wait{For: "a node: " + reported.announceProblem, By: "you"})
	}
	if on := c.endpointNodes(o); on != nil && len(on) == 0 && isManaged(o) {
		waits = append(waits, runtime.Wait{For: "a ready pod: with externalTrafficPolicy Local, only a node that has one announces the address", By: "you"})
	}
	return waits, nil
}
