package guard

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/tripod-cluster/tripod/dataplane/netpolicy"
)

// tunnelIPBlockRewriter makes the ipBlocks of ingress rules treat a node's tunnel address like its node IP. Traffic from a host
// through the tunnel has a source address in that host's pod CIDR, which an ipBlock for the nodes' subnet would not
// match.
type tunnelIPBlockRewriter struct {
	tunnelAddrsKnown     bool
	tunnelAddrByNodeAddr map[netip.Addr]netip.Addr
	// rewrittenPolicies caches the result for each policy: the planner recognizes an unchanged policy by its pointer.
	rewrittenPolicies map[*netpolicy.Policy]*netpolicy.Policy
}

// SetTunnelSources sets the map from the IP of each node that is reached through a tunnel to the source address, of the
// same IP family, that the node uses to reach this node's pods. The Guard retains the map.
func (g *Guard) SetTunnelSources(byNode map[netip.Addr]netip.Addr) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.ipBlockRewriter.tunnelAddrsKnown || !maps.Equal(g.ipBlockRewriter.tunnelAddrByNodeAddr, byNode) {
		g.ipBlockRewriter = tunnelIPBlockRewriter{tunnelAddrsKnown: true, tunnelAddrByNodeAddr: byNode}
		g.markDirty()
	}
}

// TunnelSource returns the address from which the node with this address sends to this node's pods, if it uses a tunnel.
func (g *Guard) TunnelSource(node netip.Addr) (netip.Addr, bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	source, ok := g.ipBlockRewriter.tunnelAddrByNodeAddr[node]
	return source, ok
}

// rewritePolicies returns the policies with rewritten blocks. It does not modify its argument.
func (t *tunnelIPBlockRewriter) rewritePolicies(policies map[string]*netpolicy.Policy) map[string]*netpolicy.Policy {
	if len(t.tunnelAddrByNodeAddr) == 0 {
		return policies
	}
	out := make(map[string]*netpolicy.Policy, len(policies))
	rewritten := make(map[*netpolicy.Policy]*netpolicy.Policy, len(policies))
	for name, p := range policies {
		r := t.rewrittenPolicies[p]
		if r == nil {
			r = t.rewrite(p)
		}
		out[name], rewritten[p] = r, r
	}
	t.rewrittenPolicies = rewritten
	return out
}

func (t *tunnelIPBlockRewriter) rewrite(p *netpolicy.Policy) *netpolicy.Policy {
	out := *p
	out.Ingress = slices.Clone(p.Ingress)
	for i, rule := range p.Ingress {
		out.Ingress[i].Blocks = nil
		for _, b := range rule.Blocks {
			out.Ingress[i].Blocks = append(out.Ingress[i].Blocks, t.expandIPBlock(b)...)
		}
	}
	return &out
}

// expandIPBlock adds the tunnel addresses of the nodes that a block contains, and excludes those of the nodes that it excepts.
func (t *tunnelIPBlockRewriter) expandIPBlock(b netpolicy.Block) []netpolicy.Block {
	out := []netpolicy.Block{{CIDR: b.CIDR, Except: slices.Clone(b.Except)}}
	for node, source := range t.tunnelAddrByNodeAddr {
		single := netip.PrefixFrom(source, source.BitLen())
		switch {
		case !b.CIDR.Contains(node):
		case b.Contains(node) && !b.Contains(source):
			out = append(out, netpolicy.Block{CIDR: single})
		case !b.Contains(node) && b.Contains(source):
			out[0].Except = append(out[0].Except, single)
		}
	}
	return out
}
