package rules

import (
	"slices"

	"github.com/tripod-cluster/tripod/dataplane/netpolicy"
	"github.com/tripod-cluster/tripod/dataplane/netrules"
)

// blockLinkLocal keeps pods on one bridge from bypassing policies with their link-local IPv6 addresses, which no policy
// can select. While any local pod is isolated, traffic between pods must use known pod IPs. So must traffic to the node
// while a ClusterNetworkPolicy restricts egress.
func (b *builder) blockLinkLocal() {
	p := b.planner
	if p.Bridge == "" || p.Family != netrules.IPv6 || !b.anyPod((*netpolicy.Pod).Guarded) {
		return
	}
	known := &netrules.Set{Key: []netrules.Datatype{p.addrType()}, Elements: map[string]string{}}
	for _, pod := range b.state.Pods {
		for _, a := range pod.Addrs {
			if p.inFamily(a) {
				known.Elements[string(a.AsSlice())] = ""
			}
		}
	}
	b.content.Sets["pods"] = known
	const comment = "an address that is no pod's"
	across, unknownSource := netrules.AcrossBridge(p.Bridge), netrules.AddrNotIn(p.Family, false, "pods")
	b.addBaseChain("link", netrules.HookForward, verdictRule(comment, netrules.Drop, across, unknownSource), verdictRule(comment, netrules.Drop, across, netrules.AddrNotIn(p.Family, true, "pods")))
	if b.anyPod(b.hasClusterEgressRules) {
		b.addBaseChain("link-node", netrules.HookInput, verdictRule(comment, netrules.Drop, netrules.FromBridge(p.Bridge), unknownSource))
	}
}

// anyPod reports whether the predicate holds for any pod that has an address of either IP family.
func (b *builder) anyPod(predicate func(*netpolicy.Pod) bool) bool {
	for _, p := range b.state.Pods {
		if len(p.Addrs) > 0 && predicate(p) {
			return true
		}
	}
	return false
}

// hasClusterEgressRules reports whether a rule might block traffic from a pod to its node.
func (b *builder) hasClusterEgressRules(p *netpolicy.Pod) bool {
	return slices.ContainsFunc(p.Cluster, func(name string) bool { return b.state.Policies[name] != nil && len(b.state.Policies[name].Egress) > 0 })
}
