package controlplane

import (
	"github.com/tripod-cluster/tripod/controllers/loadbalancer"
)

// loadBalancer returns the configuration of the LoadBalancer controller: the address pool, and the addresses that it
// must not assign, which are the virtual IP and the pod and Service CIDRs.
func (p *Peer) loadBalancer() (c loadbalancer.Config, err error) {
	if c.Addresses, err = p.cfg.LoadBalancerRanges(); err != nil {
		return c, err
	}
	nets, err := p.id.Cluster.Networks()
	if err != nil {
		return c, err
	}
	c.Networks = nets.All()
	if p.id.Cluster.VIP != "" {
		vip, err := parseAddr(p.id.Cluster.VIP)
		if err != nil {
			return c, err
		}
		c.Reserved = append(c.Reserved, vip)
	}
	return c, nil
}
