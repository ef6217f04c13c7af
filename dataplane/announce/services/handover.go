package services

import (
	"context"
	"net/netip"
	"slices"

	"github.com/tripod-cluster/tripod/dataplane/netrules"
)

// handoverTable is the nftables table that forwards existing connections to an address's previous owner.
const handoverTable = "tripod-balancers"

// previousOwner returns the node that was last chosen for an address or, if that is unknown, the fallback owner.
func (k *L2Announcer) previousOwner(c serviceAddress, nodes []nodeInfo) string {
	if was := k.lastOwner[c.addr]; was != "" && was != k.cfg.NodeName {
		return was
	}
	return k.fallbackOwner(c, nodes)
}

// fallbackOwner returns the node that would own an address if this node did not exist.
func (k *L2Announcer) fallbackOwner(c serviceAddress, nodes []nodeInfo) string {
	name, _ := chooseOwner(c, slices.DeleteFunc(slices.Clone(nodes), func(m nodeInfo) bool { return m.name == k.cfg.NodeName }))
	return name
}

// syncHandoverRules forwards packets of connections that began on an address's previous owner to that node, which alone
// has their conntrack entries. Connections thus survive a move for as long as that node is up.
func (k *L2Announcer) syncHandoverRules(ctx context.Context, nodes []nodeInfo) {
	var rules [2][]netrules.TableRule
	k.forEachHeld(func(a netip.Addr, h *heldAddress) {
		i := slices.IndexFunc(nodes, func(m nodeInfo) bool { return m.name == h.previousOwner && m.alive && m.internalIP(a).IsValid() })
		if i >= 0 && h.releaseAt.IsZero() {
			rules[familyIndex(a)] = append(rules[familyIndex(a)], netrules.TableRule{Comment: "connections that began at the node which had the address",
				Matches: []netrules.Match{netrules.MidstreamTCP(a), netrules.Count(), netrules.CopyTo(nodes[i].internalIP(a), h.link.Attrs().Index), netrules.Verdict(netrules.Drop, "")}})
		}
	})
	var content [2]netrules.Content
	for i, r := range rules {
		if len(r) > 0 {
			content[i].Chains = map[string]netrules.TableChain{"astray": {Hook: &netrules.Hook{Type: "filter", Hook: netrules.HookPrerouting, Priority: -150}, Rules: r}}
		}
	}
	if err := k.handoverRules.apply(ctx, content); err != nil && ctx.Err() == nil {
		k.log.Warn("cannot write the handover rules; open connections will break when a load balancer address moves to this node", "err", err)
	}
}
