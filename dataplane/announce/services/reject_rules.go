package services

import (
	"net/netip"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/dataplane/netrules"
)

// rejectTable is the nftables table that rejects unmatched traffic to BGP-advertised addresses.
const rejectTable = "tripod-routed"

// rejectRules rejects packets to a BGP-advertised address that matched no Service port. The address is on no interface,
// so these packets would otherwise loop between the node and the router.
func rejectRules(addresses map[netip.Addr]bool) (content [2]netrules.Content) {
	const set = "routed"
	for a := range addresses {
		i := familyIndex(a)
		if content[i].Sets == nil {
			key := [2]netrules.Datatype{netrules.TypeIPv4, netrules.TypeIPv6}[i]
			content[i].Sets = map[string]*netrules.Set{set: {Key: []netrules.Datatype{key}, Elements: map[string]string{}}}
			content[i].Chains = map[string]netrules.TableChain{"other-ports": {
				// Run after the Service rules, which drop packets from outside loadBalancerSourceRanges.
				Hook: &netrules.Hook{Type: "filter", Hook: netrules.HookForward, Priority: 20},
				Rules: []netrules.TableRule{
					{Matches: []netrules.Match{netrules.NotTo(families[i], set), netrules.Verdict(netrules.Accept, "")}},
					{Comment: "a late packet is not to end its connection", Matches: []netrules.Match{netrules.Untracked(), netrules.Verdict(netrules.Drop, "")}},
					{Matches: []netrules.Match{netrules.FlowProtocol(unix.IPPROTO_TCP), netrules.Count(), netrules.RefuseTCP()}},
					{Matches: []netrules.Match{netrules.Count(), netrules.RefusePort(families[i])}},
				}}}
		}
		content[i].Sets[set].Elements[string(a.AsSlice())] = ""
	}
	return content
}
