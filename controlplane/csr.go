package controlplane

import (
	"net/netip"

	"github.com/tripod-cluster/tripod/apiserver"
	"github.com/tripod-cluster/tripod/controllers"
)

// apiIdentities tells the CSR approver which names and addresses belong to the API.
func (p *Peer) apiIdentities(services []netip.Prefix) controllers.ControlPlane {
	vip, _ := netip.ParseAddr(p.id.Cluster.VIP) // the zero value if there is none
	return controllers.ControlPlane{ServiceCIDRs: services, VIP: vip, SourceKey: apiserver.SourceAddressKey, Peers: func() []controllers.ControlPlanePeer {
		var peers []controllers.ControlPlanePeer
		for _, m := range p.node.Members() {
			if addr, err := netip.ParseAddr(hostOf(m.PeerAddr)); err == nil {
				peers = append(peers, controllers.ControlPlanePeer{Name: m.Name, Address: addr.Unmap()})
			}
		}
		return peers
	}}
}
