package daemon

import (
	"log/slog"
	"net/netip"
	"strings"
	"testing"

	"k8s.io/client-go/kubernetes/fake"

	"github.com/tripod-cluster/tripod/api/networks"
	"github.com/tripod-cluster/tripod/dataplane/netpolicy"
	networksnode "github.com/tripod-cluster/tripod/features/networks/node"
	"github.com/tripod-cluster/tripod/nodeagent/config"
)

func TestConnection_UsesTunnelAddressOfNode(t *testing.T) {
	client := fake.NewClientset()
	p, err := newNetworkPolicyGate(config.Config{StateDir: t.TempDir()}, "n1", client, func() string { return "" }, nil, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	d := connectionExplainer{policy: p, networks: &networksnode.Manager{Node: testNode(config.Config{}), Active: networks.Default(networks.IPv4)}}
	p.enforcer.SetTunnelSources(map[netip.Addr]netip.Addr{netip.MustParseAddr("198.51.100.12"): netip.MustParseAddr("10.244.2.0")})
	for block, want := range map[string]bool{"198.51.100.0/24": true, "10.244.2.0/32": true, "203.0.113.0/24": false} {
		p.enforcer.Update(&netpolicy.Update{Any: true,
			Pods: map[string]*netpolicy.Pod{"u": {Name: "shop/web", Addrs: []netip.Addr{netip.MustParseAddr("10.244.1.2")}, Ingress: []string{"shop/hosts"}}},
			Policies: map[string]*netpolicy.Policy{"shop/hosts": {Ingress: []netpolicy.Rule{
				{AnyPort: true, Blocks: []netpolicy.Block{{CIDR: netip.MustParsePrefix(block)}}}}}}})
		c, err := d.explainConnection("198.51.100.12", "10.244.1.2:8080")
		if err != nil || c.Allowed != want || !strings.Contains(strings.Join(c.Why, "\n"), "tunnel address 10.244.2.0") {
			t.Errorf("ipBlock %s: got %+v, %v, want allowed %v and the tunnel address named", block, c, err, want)
		}
	}
}
