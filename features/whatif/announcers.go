package whatif

import (
	"net/netip"
	"slices"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/pool"
	"github.com/tripod-cluster/tripod/features/whatif/report"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

// loadBalancerAddress is an address of a Service.
type loadBalancerAddress struct {
	service groupKey
	address netip.Addr
}

// findSoleAnnouncers returns, by node, the L2 addresses that no other node can announce.
func findSoleAnnouncers(nodes []*v1.Node, services []*v1.Service) map[string][]loadBalancerAddress {
	reports := map[string]*pool.NodeReport{}
	for _, node := range nodes {
		if kubenode.IsReady(node) && !metav1.HasLabel(node.ObjectMeta, v1.LabelNodeExcludeBalancers) {
			reports[node.Name] = pool.ReadNodeReport(node.Annotations[pool.NodeReportKey], node.Status.DeclaredFeatures, node.Status.NodeInfo.BootID)
		}
	}
	sole := map[string][]loadBalancerAddress{}
	for _, service := range services {
		for _, allocation := range pool.ParseAllocations(service.Annotations[pool.GivenKey]) {
			if service.Spec.Type != v1.ServiceTypeLoadBalancer || allocation.Way.Routed() || !allocation.Way.OnSegment() {
				continue
			}
			if node := soleAnnouncer(reports, allocation.Addr); node != "" {
				sole[node] = append(sole[node], loadBalancerAddress{groupKey{serviceKind, service.Namespace, service.Name}, allocation.Addr})
			}
		}
	}
	return sole
}

func soleAnnouncer(reports map[string]*pool.NodeReport, address netip.Addr) (found string) {
	for node, nodeReport := range reports {
		if nodeReport == nil || nodeReport.Reaches(address) {
			if found != "" {
				return ""
			}
			found = node
		}
	}
	return found
}

// withLostAddresses marks the Services that lose an address with the host as stopped, whatever happens to their pods.
func (a *Analyzer) withLostAddresses(host string, services []report.Impact) []report.Impact {
	for _, lost := range a.soleAnnouncers[host] {
		i := slices.IndexFunc(services, func(s report.Impact) bool { return groupKey{s.Kind, s.Namespace, s.Name} == lost.service })
		if i < 0 {
			i, services = len(services), append(services, newImpact(lost.service, a.groups.sizes[lost.service], nil))
		}
		services[i].Outcome, services[i].AfterSeconds = report.Stops, 0
		services[i].Message = "no other node can announce " + lost.address.String()
	}
	return services
}
