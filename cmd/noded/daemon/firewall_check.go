package daemon

import (
	"context"
	"net/netip"
	"slices"
	"time"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/features/diagnostics/node/nodeprobe"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

// firewallCheckTimeout fits into the timeout of GetStatus.
const firewallCheckTimeout = 9 * time.Second

// operatorStatus adds the check of the host's firewall to fullStatus. `controld doctor` does not need it, because it runs
// the probes itself.
func (h *healthChecker) operatorStatus(ctx context.Context) Status {
	if h.podNetwork.Ready() != nil || !h.podNetwork.Routed() { // The probes would fail whatever the firewall does.
		return h.fullStatus(ctx)
	}
	blocked := make(chan []health.Warning, 1)
	go func() {
		ctx, cancel := context.WithTimeout(ctx, firewallCheckTimeout)
		defer cancel()
		blocked <- h.prober.BlockedTraffic(ctx, func() nodeprobe.FirewallTargets {
			nodes, _ := h.node.Informers.Core().V1().Nodes().Lister().List(labels.Everything()) // Listing from the cache cannot fail.
			return firewallTargets(h.node.Name, h.node.Peers.Current(), uint16(h.node.Config().Port), nodes)
		})
	}()
	s := h.fullStatus(ctx)
	warnings := <-blocked
	s.Health = slices.Concat(s.Health, warnings)
	for _, w := range warnings {
		if w.Code == health.HostNetworkConflict {
			s.Others = append(s.Others, w.Message)
		}
	}
	return s
}

// firewallTargets assumes that the other nodes use this node's port, as the failure detector does.
func firewallTargets(self, peer string, port uint16, nodes []*v1.Node) (targets nodeprobe.FirewallTargets) {
	targets.API, _ = netip.ParseAddrPort(peer) // A peer that is known by a name is not probed.
	for _, node := range nodes {
		i := slices.IndexFunc(node.Status.Addresses, func(a v1.NodeAddress) bool { return a.Type == v1.NodeInternalIP })
		if i < 0 {
			continue
		}
		ip, err := netip.ParseAddr(node.Status.Addresses[i].Address)
		if err != nil {
			continue
		}
		for _, text := range node.Spec.PodCIDRs {
			switch cidr, err := netip.ParsePrefix(text); {
			case err != nil:
			case node.Name == self:
				targets.PodCIDRs = append(targets.PodCIDRs, cidr)
			case kubenode.IsReady(node):
				targets.Nodes = append(targets.Nodes, nodeprobe.OtherNode{Name: node.Name, API: netip.AddrPortFrom(ip, port), PodCIDR: cidr})
			}
		}
	}
	return targets
}
