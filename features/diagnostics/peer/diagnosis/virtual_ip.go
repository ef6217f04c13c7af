package diagnosis

import (
	"slices"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/controlplane/hostclient"
)

// checkVirtualIP combines the peers' probes of the virtual IP.
func checkVirtualIP(responded []inspectedHost, peerCount int, hasQuorum bool) (results []health.Result) {
	check := health.CheckVirtualIP
	peers := slices.DeleteFunc(slices.Clone(responded), func(h inspectedHost) bool { return h.Host.Role != hostclient.RolePeer })
	var peerMACs []string
	probes, holderKnown := 0, false
	for _, h := range peers {
		if probe := h.Value.VIP; probe != nil {
			probes, holderKnown, peerMACs = probes+1, holderKnown || probe.Held, append(peerMACs, probe.OwnMACs...)
		}
	}
	for _, h := range peers {
		name, probe := h.Host.Name, h.Value.VIP
		if probe == nil {
			results = append(results, skipOn(name, "the peer's release does not have this check", check)...)
			continue
		}
		result := check.Pass("")
		switch foreign := slices.IndexFunc(probe.Claimants, func(mac string) bool { return !slices.Contains(peerMACs, mac) }); {
		case !probe.Address.IsValid():
			result = check.Skip("the cluster has none")
		case probe.Configured:
			result = check.Found(health.Newf(health.VIPConflict, name, "the virtual IP %s is part of this host's own network configuration", probe.Address))
		case foreign >= 0 && (holderKnown || probes == peerCount):
			mac := probe.Claimants[foreign]
			result = check.Found(health.Newf(health.VIPConflict, "", "the machine with the MAC address %s answers for the virtual IP %s, and is not the leader", mac, probe.Address).WithSubject(mac))
		case !hasQuorum:
			result = check.Skip("no peer holds the address without a quorum")
		case probe.ConnectError != "":
			result = check.Found(health.Newf(health.VIPUnreachable, name, "cannot connect to the API at the virtual IP %s: %s", probe.Address, probe.ConnectError))
		case probe.ProbeError != "":
			result = check.Incomplete("cannot send an ARP or NDP request: " + probe.ProbeError)
		case foreign >= 0:
			result = check.Skip("the machine that answers for the address may be a peer that could not be checked")
		}
		result.Reporter = name
		results = append(results, result)
	}
	return results
}
