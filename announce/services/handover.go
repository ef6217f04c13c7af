package services

import (
	"context"
	"net/netip"
	"slices"

	"github.com/tripod-cluster/tripod/netrules"
)

// handoverTable is the table of nf_tables that hands packets over.
const handoverTable = "tripod-balancers"

// before is the node that had an address before this one: the one that was chosen last, or, where that is not known, the
// one that would be without this node.
func (k *Keeper) before(c claim, machines []machine) string {
	if was := k.chosen[c.addr]; was != "" && was != k.cfg.NodeName {
		return was
	}
	return k.next(c, machines)
}

// next is the node that would have an address without this one.
func (k *Keeper) next(c claim, machines []machine) string {
	name, _ := choose(c, slices.DeleteFunc(slices.Clone(machines), func(m machine) bool { return m.name == k.cfg.NodeName }))
	return name
}

// handOver has the kernel pass on what comes for connections that began at the node which had an address before: only that
// one knows where they lead. So they go on when an address moves, as long as that node lives.
func (k *Keeper) handOver(ctx context.Context, machines []machine) {
	var rules [2][]netrules.TableRule
	k.each(func(a netip.Addr, h *holding) {
		i := slices.IndexFunc(machines, func(m machine) bool { return m.name == h.from && m.alive && m.at(a).IsValid() })
		if i >= 0 && h.ends.IsZero() {
			rules[family(a)] = append(rules[family(a)], netrules.TableRule{Comment: "connections that began at the node which had the address",
				Matches: []netrules.Match{netrules.Astray(a), netrules.Count(), netrules.CopyTo(machines[i].at(a), h.link.Attrs().Index), netrules.Verdict(netrules.Drop, "")}})
		}
	})
	var content [2]netrules.Content
	for i, r := range rules {
		if len(r) > 0 {
			content[i].Chains = map[string]netrules.TableChain{"astray": {Hook: &netrules.Hook{Type: "filter", Hook: netrules.HookPrerouting, Priority: -150}, Rules: r}}
		}
	}
	if err := k.astray.apply(ctx, content); err != nil && ctx.Err() == nil {
		k.log.Warn("connections that are open end when a load balancer's address comes here", "err", err)
	}
}
