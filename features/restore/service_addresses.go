package restore

import (
	"context"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/tripod-cluster/tripod/api/pool"
)

// newAddress stands in spec.clusterIPs of a step's saved Service for an address that has to be allocated.
const newAddress = ""

const healthCheckPort = "healthCheckNodePort"

func (c *Cluster) readServiceRanges(ctx context.Context) (ranges []netip.Prefix, err error) {
	client, err := c.resource(networkingv1.SchemeGroupVersion.WithKind("ServiceCIDR"), "")
	if meta.IsNoMatchError(err) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	err = forEachObject(ctx, client, func(o *object) error {
		for _, cidr := range texts(o, "spec", "cidrs") {
			if prefix, err := netip.ParsePrefix(cidr); err == nil && o.GetDeletionTimestamp() == nil {
				ranges = append(ranges, prefix)
			}
		}
		return nil
	})
	if err != nil && !apierrors.IsNotFound(err) {
		return nil, fmt.Errorf("list the ServiceCIDRs: %w", err)
	}
	return ranges, nil
}

// checkClusterIPsAndNodePorts gives up each saved address or port that a Service cannot get back.
func checkClusterIPsAndNodePorts(p *planner, s *Step) {
	content, current := s.content(), &object{}
	if s.Action == Revert {
		s.allocation, current = releasesPorts, s.live
	}
	for _, address := range clusterIPs(content) {
		ip, _ := netip.ParseAddr(address) // The API has validated it.
		isInRange := len(p.live.serviceRanges) == 0 || slices.ContainsFunc(p.live.serviceRanges, func(r netip.Prefix) bool { return r.Contains(ip) })
		if !slices.Contains(clusterIPs(current), address) && (!isInRange || len(p.otherHolders(s, address)) > 0) {
			s.giveUpClusterIP(address)
		}
	}
	isHealthCheck := func(service *object, port string) bool {
		return fmt.Sprint(field(service, "spec", healthCheckPort)) == port
	}
	for _, port := range nodePorts(content) {
		// One update cannot move a port to or from the health check.
		changesUse := slices.Contains(nodePorts(current), port) && isHealthCheck(content, port) != isHealthCheck(current, port)
		if changesUse || len(p.otherHolders(s, port)) > 0 {
			s.giveUpNodePort(port)
		}
	}
	if s.Action == Revert && len(s.Fields) == 0 {
		s.Action = Keep
	}
}

// editSavedService changes what the step writes, so that the API allocates a new address or port.
func (s *Step) editSavedService(edit func(spec map[string]any)) {
	s.saved = s.saved.DeepCopy()
	edit(section(s.saved, "spec"))
	s.allocation = max(s.allocation, allocatesAtRandom)
	if s.Action == Create {
		s.toCreate = forCreation(s.saved)
	} else {
		s.Fields = changedFields(s.content(), s.live)
	}
}

func (s *Step) giveUpClusterIP(address string) bool {
	all := texts(s.saved, "spec", "clusterIPs")
	i := slices.Index(all, address)
	if i < 0 {
		return false
	}
	s.editSavedService(func(spec map[string]any) {
		spec["clusterIPs"].([]any)[i] = newAddress
		if i == 0 {
			delete(spec, "clusterIP")
		}
	})
	s.warn("its cluster IP %s is no longer available, so it gets a new one", address)
	if i == 0 && len(all) > 1 && all[1] != newAddress && s.Action != Create { // An update cannot ask for the second one alone.
		s.giveUpClusterIP(all[1])
	}
	return true
}

// giveUpNodePort removes a node port from all ports that share it, as those for TCP and UDP may.
func (s *Step) giveUpNodePort(nodePort string) bool {
	wanted := nodePorts(s.saved)
	if !slices.Contains(wanted, nodePort) {
		return false
	}
	result := "gets a new one"
	s.editSavedService(func(spec map[string]any) {
		if fmt.Sprint(spec[healthCheckPort]) == nodePort {
			delete(spec, healthCheckPort)
		}
		for _, port := range items(s.saved, "spec", "ports") {
			if fmt.Sprint(port["nodePort"]) != nodePort {
				continue
			}
			delete(port, "nodePort")
			// In an update, the API keeps the node port of a port with the same name.
			if current := s.currentNodePort(port["name"]); current != nil && !slices.Contains(wanted, fmt.Sprint(current)) {
				port["nodePort"], result = current, fmt.Sprint("keeps ", current)
			} else if spec["allocateLoadBalancerNodePorts"] == false {
				result = "gets none: set one if it needs it"
			}
		}
	})
	s.warn("its node port %s is no longer available, so it %s", nodePort, result)
	return true
}

func (s *Step) currentNodePort(name any) any {
	if s.live == nil {
		return nil
	}
	for _, port := range items(s.live, "spec", "ports") {
		if port["name"] == name {
			return port["nodePort"]
		}
	}
	return nil
}

// The API names a rejected address or port only in its message.
var (
	rejectedClusterIP = regexp.MustCompile(`failed to allocate IP ([0-9a-f.:]+): (?:the )?provided (?:IP|network) `)
	rejectedNodePort  = regexp.MustCompile(`(?:\.nodePort: Invalid value:|failed to allocate requested HealthCheck NodePort) ([0-9]+)`)
)

// giveUpRejectedAddresses handles the addresses and ports that the plan could not know to be unavailable. It reports
// whether the write is worth repeating.
func (s *Step) giveUpRejectedAddresses(err error) bool {
	if err == nil {
		return false
	}
	if match := rejectedNodePort.FindStringSubmatch(err.Error()); match != nil {
		// A port that the Service has now would replace itself forever.
		return (s.live == nil || !slices.Contains(nodePorts(s.live), match[1])) && s.giveUpNodePort(match[1])
	}
	if match := rejectedClusterIP.FindStringSubmatch(err.Error()); match != nil {
		return s.giveUpClusterIP(match[1])
	}
	if strings.Contains(err.Error(), "failed to allocate IP") { // The allocator has failed, and the address may be free.
		return false
	}
	addresses := clusterIPs(s.saved)
	isRejected := slices.ContainsFunc(invalidFields(err), func(path string) bool { return strings.HasPrefix(path, "spec.clusterIP") })
	return isRejected && s.Action == Create && len(addresses) > 0 && s.giveUpClusterIP(addresses[len(addresses)-1])
}

// initialService returns the part of a Service that can be created. Only an update can ask for the second cluster IP
// alone, or give one node port to different port numbers.
func initialService(service *object) *object {
	o := service.DeepCopy()
	spec, addresses := section(o, "spec"), texts(o, "spec", "clusterIPs")
	if families, _ := spec["ipFamilies"].([]any); len(addresses) > 1 && addresses[0] == newAddress && addresses[1] != newAddress && len(families) > 1 {
		spec["ipFamilies"], spec["ipFamilyPolicy"] = families[:1], string(corev1.IPFamilyPolicySingleStack)
	}
	setClusterIPs(spec, addresses)
	var ports []any
	numberOf := map[any]any{}
	for _, port := range items(o, "spec", "ports") {
		if first, isShared := numberOf[port["nodePort"]]; port["nodePort"] == nil || !isShared || first == port["port"] {
			numberOf[port["nodePort"]], ports = port["port"], append(ports, port)
		}
	}
	if len(ports) > 0 {
		spec["ports"] = ports
	}
	// The API loses the addresses of an update that collides with a write by the load balancer's controller.
	if isIncompleteService(service, o) && spec["allocateLoadBalancerNodePorts"] == true {
		spec["type"] = string(corev1.ServiceTypeNodePort)
		deleteKeys(spec, "allocateLoadBalancerNodePorts", healthCheckPort, "loadBalancerClass", "loadBalancerSourceRanges")
		o.SetAnnotations(nil)
	}
	return o
}

// isIncompleteService reports whether a Service still lacks what initialService has left out.
func isIncompleteService(saved, live *object) bool {
	return len(items(live, "spec", "ports")) < len(items(saved, "spec", "ports")) ||
		text(saved, "spec", "ipFamilyPolicy") != text(live, "spec", "ipFamilyPolicy") && len(clusterIPs(live)) < len(texts(saved, "spec", "clusterIPs"))
}

// setClusterIPs asks for the addresses up to the first one that has to be allocated.
func setClusterIPs(spec map[string]any, addresses []string) {
	var requested []any
	for _, address := range addresses {
		if address == newAddress {
			break
		}
		requested = append(requested, address)
	}
	if len(requested) > 0 {
		spec["clusterIP"], spec["clusterIPs"] = requested[0], requested
	} else if len(addresses) > 0 {
		deleteKeys(spec, "clusterIP", "clusterIPs")
	}
}

// requestOldAddresses makes the update of a Service ask for the saved addresses where the Service has none now.
func requestOldAddresses(update, saved, live *object) {
	if len(allocationsOf(live)) == 0 {
		copyField(update, saved, "metadata", "annotations", pool.GivenKey)
	}
	if text(saved, "spec", "clusterIP") != corev1.ClusterIPNone {
		addresses := texts(saved, "spec", "clusterIPs")
		copy(addresses, clusterIPs(live))
		setClusterIPs(section(update, "spec"), addresses)
	}
	if field(saved, "spec", healthCheckPort) != nil {
		copyField(update, saved, "spec", healthCheckPort)
		copyField(update, live, "spec", healthCheckPort)
	}
}
