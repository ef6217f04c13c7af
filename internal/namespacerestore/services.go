package namespacerestore

import (
	"context"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
)

// readAddressHolders records which Services of the cluster use the addresses and node ports of the saved ones.
func (c *Cluster) readAddressHolders(ctx context.Context, saved, live *State) error {
	wanted := map[string]bool{}
	for _, service := range saved.ofKind(kindService) {
		for _, address := range addressesOf(service) {
			wanted[address] = true
		}
	}
	if len(wanted) == 0 {
		return nil
	}
	client, err := c.resource(corev1.SchemeGroupVersion.WithKind(kindService), "")
	if err == nil {
		err = forEachObject(ctx, client, func(o *object) error {
			for _, address := range addressesOf(o) {
				if wanted[address] {
					live.addressHolders[address] = append(live.addressHolders[address], o.DeepCopy())
				}
			}
			return nil
		})
	}
	if err != nil && !meta.IsNoMatchError(err) {
		return fmt.Errorf("list the Services of all namespaces: %w", err)
	}
	return nil
}

func addressesOf(service *object) []string {
	all := slices.Concat(clusterIPs(service), nodePorts(service), texts(service, "spec", "externalIPs"))
	for _, given := range allocationsOf(service) {
		all = append(all, given.Addr.String())
	}
	for _, ingress := range items(service, "status", "loadBalancer", "ingress") {
		if ip, ok := ingress["ip"].(string); ok {
			all = append(all, ip)
		}
	}
	return all
}

func clusterIPs(service *object) []string {
	return slices.DeleteFunc(texts(service, "spec", "clusterIPs"), func(ip string) bool { return ip == corev1.ClusterIPNone })
}

func nodePorts(service *object) (ports []string) {
	for _, port := range items(service, "spec", "ports") {
		if port["nodePort"] != nil {
			ports = append(ports, fmt.Sprint(port["nodePort"]))
		}
	}
	if port := field(service, "spec", "healthCheckNodePort"); port != nil {
		ports = append(ports, fmt.Sprint(port))
	}
	return ports
}

// otherHolders returns the Services that will have an address or a node port after the restore, apart from the step's own.
func (p *planner) otherHolders(s *Step, address string) []*object {
	return slices.DeleteFunc(slices.Clone(p.live.addressHolders[address]), func(holder *object) bool {
		if holder.GetNamespace() != p.saved.namespace {
			return false
		}
		step := p.steps[refOf(holder)]
		return step == s || step != nil && step.Action == Revert && slices.Contains(nodePorts(holder), address)
	})
}

func haveCommonPort(a, b *object) bool {
	return slices.ContainsFunc(items(a, "spec", "ports"), func(x map[string]any) bool {
		return slices.ContainsFunc(items(b, "spec", "ports"), func(y map[string]any) bool { return x["port"] == y["port"] && x["protocol"] == y["protocol"] })
	})
}

// checkExternalIPs covers the only addresses of a Service that no allocator keeps unique.
func checkExternalIPs(p *planner, s *Step) {
	for _, address := range texts(s.saved, "spec", "externalIPs") {
		for _, holder := range p.otherHolders(s, address) {
			if s.changes("spec") && haveCommonPort(s.saved, holder) {
				s.cancel("it would take traffic for %s from Service %s/%s: free that address, and run the restore again", address, holder.GetNamespace(), holder.GetName())
				return
			}
		}
	}
}

func checkClusterIPsAndNodePorts(p *planner, s *Step) {
	if s.Action == Revert {
		s.allocation = releasesPorts
		if s.changes("spec", "type") && text(s.live, "spec", "type") == string(corev1.ServiceTypeExternalName) {
			s.allocation = allocatesAtRandom
		}
		return
	}
	report := func(what string, addresses []string) {
		for _, address := range addresses {
			if len(p.otherHolders(s, address)) > 0 {
				s.allocation = allocatesAtRandom
				s.warnOfNewAddress(what, address)
			}
		}
	}
	report("cluster IP", clusterIPs(s.saved))
	report("node port", nodePorts(s.saved))
}

func (s *Step) warnOfNewAddress(what, old string) {
	s.warn("its %s %s is no longer available, so it gets a new one", what, old)
}

// checkEndpoints cancels endpoints that name a pod which no longer has their address. Any other pod may have it now.
func checkEndpoints(p *planner, s *Step) {
	endpoints := items(s.saved, "endpoints")
	for _, subset := range items(s.saved, "subsets") {
		endpoints = append(endpoints, items(&object{Object: subset}, "addresses")...)
	}
	for _, fields := range endpoints {
		endpoint := &object{Object: fields}
		name, addresses := text(endpoint, "targetRef", "name"), append(texts(endpoint, "addresses"), text(endpoint, "ip"))
		if text(endpoint, "targetRef", "kind") == kindPod && !slices.ContainsFunc(p.live.ofKind(kindPod), func(pod *object) bool {
			return pod.GetName() == name && slices.ContainsFunc(items(pod, "status", "podIPs"), func(ip map[string]any) bool { return ip["ip"] == addresses[0] })
		}) {
			s.cancel("the address that it has for pod %s may belong to another pod now: write it again with the current addresses", name)
			return
		}
	}
}

// dropUnavailableAddresses removes the cluster IPs and node ports that the API has rejected from the Service to create,
// so that new ones are allocated. It reports whether it has removed any.
func (s *Step) dropUnavailableAddresses(rejectedFields []string) (dropped bool) {
	drop := func(from map[string]any, what string, keys ...string) {
		if old := from[keys[0]]; old != nil && old != corev1.ClusterIPNone {
			deleteKeys(from, keys...)
			s.warnOfNewAddress(what, fmt.Sprint(old))
			dropped = true
		}
	}
	spec := section(s.toCreate, "spec")
	for _, path := range rejectedFields {
		switch {
		case strings.HasPrefix(path, "spec.clusterIP"):
			drop(spec, "cluster IP", "clusterIP", "clusterIPs")
		case path == healthCheckPortField:
			drop(spec, "node port", "healthCheckNodePort")
		}
		for i, port := range items(s.toCreate, "spec", "ports") {
			if path == fmt.Sprintf("spec.ports[%d].nodePort", i) {
				drop(port, "node port", "nodePort")
			}
		}
	}
	return dropped
}

const healthCheckPortField = "spec.healthCheckNodePort"

// rejectedServiceFields returns the fields that made the creation of a Service fail. Kubernetes reports a health check
// node port that is in use as an internal error, which names no field.
func rejectedServiceFields(err error) []string {
	if err != nil && strings.Contains(err.Error(), "failed to allocate requested HealthCheck NodePort") {
		return []string{healthCheckPortField}
	}
	return invalidFields(err)
}
