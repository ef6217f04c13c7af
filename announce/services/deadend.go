package services

import (
	"net/netip"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/netrules"
)

// deadEndTable is the table of nf_tables in which routed addresses end.
const deadEndTable = "tripod-routed"

// deadEnd refuses what comes for a routed address and was not translated, being for no Service's port. The address is on
// no interface, so the node would send it back to the router, and that to the node.
func deadEnd(addresses map[netip.Addr]bool) (content [2]netrules.Content) {
	const set = "routed"
	for a := range addresses {
		i := family(a)
		if content[i].Sets == nil {
			key := [2]netrules.Datatype{netrules.TypeIPv4, netrules.TypeIPv6}[i]
			content[i].Sets = map[string]*netrules.Set{set: {Key: []netrules.Datatype{key}, Elements: map[string]string{}}}
			content[i].Chains = map[string]netrules.TableChain{"other-ports": {
				// After the Services' own rules, which drop what source ranges keep out.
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
