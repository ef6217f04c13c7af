package daemon

import (
	"context"
	"net/netip"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/nodeagent/bootstrap"
	"github.com/tripod-cluster/tripod/nodeagent/network"
)

// withNetworkCallbacks sets the pod network's callbacks into the node agent and the policy enforcer, which are created after
// the network. It also passes on the security settings.
func (d *daemon) withNetworkCallbacks(c network.Config) network.Config {
	c.RuntimeInfo = func(ctx context.Context) (map[string]string, error) {
		status, err := d.agent.Pods().Runtime().Status(ctx, true)
		return status.GetInfo(), err
	}
	c.OnOutdatedSandboxes = func() { d.agent.RecheckSandboxes() }
	c.OnTunnelSources = func(byNode map[netip.Addr]netip.Addr) { d.policy.enforcer.SetTunnelSources(byNode) }
	c.CheckSources, c.Encrypt = d.security.Hardened(), d.security.PodEncryption == security.WireGuard
	c.EncryptionRequested = func(ctx context.Context) bool {
		record, err := bootstrap.FetchSecurity(ctx, d.node.Kube.CoreV1().RESTClient())
		return err == nil && record.PodEncryption == security.WireGuard
	}
	c.PatchNode = d.node.Patch
	c.GetNode = func(ctx context.Context) (*v1.Node, error) {
		return d.node.Kube.CoreV1().Nodes().Get(ctx, d.node.Name, metav1.GetOptions{})
	}
	return c
}

// apiPort returns the API port, which is the same on all peers, or 0 if no peer is known.
func apiPort(peers []string) int {
	for _, p := range peers {
		if a, err := netip.ParseAddrPort(p); err == nil {
			return int(a.Port())
		}
	}
	return 0
}
