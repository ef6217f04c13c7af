package rules

import (
	"slices"

	"github.com/tripod-cluster/tripod/netpolicy"
	"github.com/tripod-cluster/tripod/netrules"
)

// link closes the way around policies that pods of one bridge have: the kernel gives each an IPv6 address of the link,
// which no policy can name. While a pod of the node is isolated, what is sent from one pod to another goes between
// addresses that the cluster knows. So does what they send to the node, while the cluster's policies judge that.
func (b *builder) link() {
	p := b.p
	if p.Bridge == "" || p.Family != netrules.IPv6 || !b.some((*netpolicy.Pod).Guarded) {
		return
	}
	known := &netrules.Set{Key: []netrules.Datatype{p.address()}, Elements: map[string]string{}}
	for _, pod := range b.s.Pods {
		for _, a := range pod.Addrs {
			if p.mine(a) {
				known.Elements[string(a.AsSlice())] = ""
			}
		}
	}
	b.c.Sets["pods"] = known
	const comment = "an address that is no pod's"
	across, stranger := netrules.AcrossBridge(p.Bridge), netrules.AddrNotIn(p.Family, false, "pods")
	b.hook("link", netrules.HookForward, rule(comment, netrules.Drop, across, stranger), rule(comment, netrules.Drop, across, netrules.AddrNotIn(p.Family, true, "pods")))
	if b.some(b.keptFromNode) {
		b.hook("link-node", netrules.HookInput, rule(comment, netrules.Drop, netrules.FromBridge(p.Bridge), stranger))
	}
}

// some says whether something is true of a pod with an address, of whichever family.
func (b *builder) some(is func(*netpolicy.Pod) bool) bool {
	for _, p := range b.s.Pods {
		if len(p.Addrs) > 0 && is(p) {
			return true
		}
	}
	return false
}

// keptFromNode says whether a rule might keep a pod from its node.
func (b *builder) keptFromNode(p *netpolicy.Pod) bool {
	return slices.ContainsFunc(p.Cluster, func(name string) bool { return b.s.Policies[name] != nil && len(b.s.Policies[name].Egress) > 0 })
}
