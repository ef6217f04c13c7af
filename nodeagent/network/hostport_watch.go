package network

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/dataplane/netrules"
)

// hostPortWatch notices changes that may have broken the host ports. It runs no program, so that it can be polled.
type hostPortWatch struct {
	cacheFiles []string            // of all sandboxes
	sandboxIDs []string            // of those with host ports
	podChains  map[family][]string // as of the last sync
	state      string              // at the last poll; empty if the next poll must report a change
}

// hostPortsChanged reports whether the pods with host ports, or the number of their rules, have changed since the last
// call. The pods count too, because rules may be added and flushed between two calls.
func (n *Network) hostPortsChanged() bool {
	w := &n.hostPorts
	if files := n.cniCacheFiles(); !slices.Equal(files, w.cacheFiles) {
		w.cacheFiles = files
		w.setSandboxes(n.hostPortSandboxes())
	}
	if len(w.sandboxIDs) == 0 {
		return false
	}
	var state strings.Builder
	fmt.Fprintln(&state, w.sandboxIDs)
	for _, cidr := range n.cfg.ClusterCIDRs {
		// An error is part of the state. The sync that follows decides with iptables.
		f := familyOf(cidr.Addr())
		layout, err := netrules.ReadLegacyLayout(f, "nat")
		fmt.Fprintln(&state, layout, err)
		chains := append([]string{hostPortChain}, w.podChains[f]...)
		for _, shared := range sharedHostPortRules {
			chains = append(chains, shared.chain)
		}
		counts, err := netrules.CountRulesPerChain(f, "nat", chains)
		fmt.Fprintln(&state, counts, err)
	}
	changed := state.String() != w.state
	w.state = state.String()
	return changed
}

func (w *hostPortWatch) setSandboxes(sandboxes []sandbox) {
	w.sandboxIDs = nil
	for _, s := range sandboxes {
		w.sandboxIDs = append(w.sandboxIDs, s.ContainerID)
	}
}
