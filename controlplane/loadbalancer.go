package controlplane

import (
	"github.com/tripod-cluster/tripod/controllers/loadbalancer"
)

// loadBalancer is what the controllers are told of Services' addresses: the configured ones, and that of the API and
// the cluster's networks, which no load balancer may have.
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
