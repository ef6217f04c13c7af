package restore

import (
	"context"
	"fmt"
	"slices"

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
	return slices.DeleteFunc(texts(service, "spec", "clusterIPs"), func(ip string) bool { return ip == corev1.ClusterIPNone || ip == newAddress })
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
		if step == s {
			return true
		}
		// Only a new Service is written after the others have released their ports.
		isReleasing := s.Action == Create && step != nil && step.Action == Revert && step.allocation == releasesPorts
		return isReleasing && slices.Contains(nodePorts(holder), address) && !slices.Contains(nodePorts(step.content()), address)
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
