package noded

import (
	"context"
	"net/netip"

	"github.com/tripod-cluster/tripod/nodeagent/network"
)

// withNetworkCallbacks sets the pod network's callbacks into the node agent and the policy enforcer, which are created after
// the network.
func (d *daemon) withNetworkCallbacks(c network.Config) network.Config {
	c.RuntimeInfo = func(ctx context.Context) (map[string]string, error) {
		status, err := d.agent.Pods().Runtime().Status(ctx, true)
		return status.GetInfo(), err
	}
	c.OnOutdatedSandboxes = func() { d.agent.RecheckSandboxes() }
	c.OnTunnelSources = func(byNode map[netip.Addr]netip.Addr) { d.policy.enforcer.SetTunnelSources(byNode) }
	return c
}
