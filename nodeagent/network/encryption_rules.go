package network

import (
	"net/netip"

	"github.com/tripod-cluster/tripod/dataplane/netrules"
)

// encryptionRules keeps pod traffic off the host's other interfaces. Without them, a packet for which the WireGuard
// route is missing would follow the default route in clear text.
func encryptionRules(pods netip.Prefix) netrules.Content {
	const afterConntrack, beforeSourceNAT = -190, 90
	f := familyOf(pods.Addr())
	var in, out []netrules.TableRule
	for _, link := range []string{cniBridge, wireGuardName, "lo"} {
		in, out = append(in, acceptRule(netrules.FromInterface(link))), append(out, acceptRule(netrules.ToInterface(link)))
	}
	fromPod, toPod := netrules.From(f, pods), netrules.Toward(f, pods)
	// Connections between a pod and another node's IP that predate encryption, such as API watches, may continue.
	in = append(in, dropRule("unencrypted packet between pods", fromPod, toPod),
		dropRule("unencrypted connection from a pod address", fromPod, netrules.FlowState(netrules.New)))
	out = append(out, dropRule("unencrypted packet to a pod", toPod))
	return netrules.Content{Chains: map[string]netrules.TableChain{
		"prerouting":  filterChain(netrules.HookPrerouting, afterConntrack, in...),
		"postrouting": filterChain(netrules.HookPostrouting, beforeSourceNAT, out...),
		// Replies to the node IP would bypass WireGuard, so a socket that is bound to it gets the tunnel address.
		"host-to-pod": {Hook: &netrules.Hook{Type: "nat", Hook: netrules.HookPostrouting, Priority: 110}, Rules: []netrules.TableRule{{Matches: []netrules.Match{
			netrules.ToInterface(wireGuardName), netrules.FromOutside(f, pods), netrules.FromThisHost(), netrules.MasqueradeFully(),
		}}}},
	}}
}
