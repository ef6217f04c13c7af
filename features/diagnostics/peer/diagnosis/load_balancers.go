package diagnosis

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/utils/ptr"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/pool"
	"github.com/tripod-cluster/tripod/features/diagnostics/doctor"
)

const maxPortsPerAddress = 4

// loadBalancers returns the addresses to probe, and results for the Services that cannot be probed.
func (a *API) loadBalancers(ctx context.Context) (targets []doctor.LoadBalancer, results []health.Result) {
	check := health.CheckLoadBalancers
	if a == nil {
		return nil, skipOn("", apiNotStarted, check)
	}
	services, _ := a.Informers.Core().V1().Services().Lister().List(labels.Everything()) // Listing a cache cannot fail.
	services = slices.DeleteFunc(services, func(s *corev1.Service) bool {
		return s.Spec.Type != corev1.ServiceTypeLoadBalancer || s.DeletionTimestamp != nil
	})
	if len(services) == 0 {
		return nil, skipOn("", "the cluster has none", check)
	}
	clusterPolicies, err := list[struct{}](ctx, a, "/apis/policy.networking.k8s.io/v1alpha2/clusternetworkpolicies")
	mayHaveClusterPolicies := len(clusterPolicies) > 0 || err != nil && !apierrors.IsNotFound(err)
	for _, service := range services {
		name := service.Namespace + "/" + service.Name
		policies, _ := a.Informers.Networking().V1().NetworkPolicies().Lister().NetworkPolicies(service.Namespace).List(labels.Everything())
		addresses := loadBalancerAddresses(service, mayHaveClusterPolicies || len(policies) > 0)
		switch ready, total := a.countEndpoints(service); {
		case isStuckPending(service, time.Now()):
			results = append(results, check.Found(health.Newf(health.LoadBalancerPending, "", "the Service %s has not been given an address", name).WithSubject(name)))
		case len(addresses) == 0:
			results = append(results, check.Skip("the Service "+name+" has no address that the nodes serve"))
		case total == 0: // It may be scaled to zero on purpose.
			results = append(results, check.Skip("the Service "+name+" has no endpoints"))
		case ready == 0:
			results = append(results, check.Found(health.Newf(health.LoadBalancerUnreachable, "", "no endpoint of the Service %s is ready", name).
				WithSubject(name).WithNextStep(fmt.Sprintf("Run `controld why service %s`, and repair its pods.", name))))
		default:
			targets = append(targets, addresses...)
		}
	}
	return targets, results
}

// isStuckPending ignores Services with a class, which another load balancer may serve without reporting an address.
func isStuckPending(service *corev1.Service, now time.Time) bool {
	return len(service.Status.LoadBalancer.Ingress) == 0 && service.Spec.LoadBalancerClass == nil && now.Sub(service.CreationTimestamp.Time) > time.Minute
}

func (a *API) countEndpoints(service *corev1.Service) (ready, total int) {
	selector := labels.SelectorFromValidatedSet(labels.Set{discoveryv1.LabelServiceName: service.Name})
	endpointSlices, _ := a.Informers.Discovery().V1().EndpointSlices().Lister().EndpointSlices(service.Namespace).List(selector)
	for _, slice := range endpointSlices {
		for _, endpoint := range slice.Endpoints {
			if !ptr.Deref(endpoint.Conditions.Terminating, false) {
				total++
			}
			if ptr.Deref(endpoint.Conditions.Ready, true) {
				ready++
			}
		}
	}
	return ready, total
}

// loadBalancerAddresses takes the addresses from the status, because the owner of a Service can write its spec and its
// annotations, and must not be able to choose where a node sends probes.
func loadBalancerAddresses(service *corev1.Service, hasPolicies bool) (targets []doctor.LoadBalancer) {
	var ports []uint16
	for _, port := range service.Spec.Ports {
		if port.Protocol == corev1.ProtocolTCP && len(ports) < maxPortsPerAddress {
			ports = append(ports, uint16(port.Port))
		}
	}
	allocations := pool.ParseAllocations(service.Annotations[pool.GivenKey])
	for _, ingress := range service.Status.LoadBalancer.Ingress {
		address, err := netip.ParseAddr(ingress.IP)
		if err != nil || !address.IsGlobalUnicast() || ptr.Deref(ingress.IPMode, corev1.LoadBalancerIPModeVIP) != corev1.LoadBalancerIPModeVIP {
			continue
		}
		targets = append(targets, doctor.LoadBalancer{
			Service: service.Namespace + "/" + service.Name, Address: address, Ports: ports,
			L2:         slices.ContainsFunc(allocations, func(a pool.Allocation) bool { return a.Addr == address && a.Way.OnSegment() }),
			Restricted: hasPolicies || len(service.Spec.LoadBalancerSourceRanges) > 0 || service.Annotations[corev1.AnnotationLoadBalancerSourceRangesKey] != "",
		})
	}
	return targets
}
