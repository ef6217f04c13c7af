// Package node keeps a node in line with the cluster's pod and Service CIDRs.
package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"sync/atomic"

	"github.com/tripod-cluster/tripod/api/networks"
	"github.com/tripod-cluster/tripod/api/nodefeed"
	"github.com/tripod-cluster/tripod/nodeagent/bootstrap"
	"github.com/tripod-cluster/tripod/nodeagent/feature"
)

// Known returns the cluster CIDRs at startup, from the saved file or else from a peer. A node from the first
// release has no file and falls back to the defaults, which it has always used. If the file is damaged, the node does
// not guess, because rules for the wrong CIDRs would disconnect its pods.
func Known(paths bootstrap.Paths, peers []string, fetch func() (networks.Networks, error)) (networks.Networks, error) {
	n, loadErr := paths.LoadNetworks()
	if loadErr == nil {
		return n, nil
	}
	n, err := fetch()
	if err == nil {
		return n, nil
	}
	if !errors.Is(loadErr, fs.ErrNotExist) {
		return n, fmt.Errorf("%w; %w: noded starts when a peer answers, or with a copy of that file from another node", loadErr, err)
	}
	return Default(peers), nil
}

// Default returns the default CIDRs for the IP family of the peers.
func Default(peers []string) networks.Networks {
	family := networks.IPv4
	for _, p := range peers {
		if a, err := netip.ParseAddrPort(p); err == nil {
			if family = networks.FamilyOf(a.Addr()); family == networks.IPv4 {
				break
			}
		}
	}
	return networks.Default(family)
}

// addressConflicts describes each host address that is inside the pod or Service CIDRs. This can happen on a host that
// joins after the CIDRs were chosen.
func addressConflicts(n networks.Networks, own []netip.Addr) (problems []string) {
	for _, a := range own {
		if n.Pods.Contains(a) || n.Services.Contains(a) {
			problems = append(problems, fmt.Sprintf("this host's address %s is inside the cluster's CIDRs (%s): change the host's address", a, n))
		}
	}
	return problems
}

// Manager restarts noded when the cluster's CIDRs change, and routes the additional Service ranges.
type Manager struct {
	Node   *feature.Node
	Active networks.Networks // the CIDRs at startup, with overrides from noded.yaml

	reported atomic.Pointer[networks.Networks]
}

// Feature returns the Manager's tasks. setRoutes receives the additional Service ranges.
func (m *Manager) Feature(setRoutes func([]netip.Prefix)) feature.Feature {
	applier := feature.Applier[networks.Networks]{Name: "cluster CIDRs", Field: func(s nodefeed.Settings) *networks.Networks { return s.Networks }, Apply: m.apply}
	return feature.Feature{Tasks: []feature.Task{
		applier.Task(m.Node),
		{Name: "ServiceCIDR routes", Run: func(ctx context.Context) error { return m.syncServiceCIDRRoutes(ctx, setRoutes) }},
	}}
}

// Reported returns the CIDRs that a peer last sent, or nil if none has.
func (m *Manager) Reported() *networks.Networks { return m.reported.Load() }

// Conflicts describes the overlaps between the cluster's ranges and addresses in use, such as the node IPs.
func (m *Manager) Conflicts(nodeIPs []netip.Addr) []string {
	_, refused := m.ServiceRanges()
	return append(refused, addressConflicts(m.Active, nodeIPs)...)
}

// apply saves the cluster's CIDRs, and returns feature.ErrRestart if they differ from those that this process uses.
func (m *Manager) apply(_ context.Context, cluster *networks.Networks) error {
	cfg := m.Node.Config()
	paths := bootstrap.Paths{Root: cfg.StateDir}
	if err := cluster.CheckComplete(); err != nil {
		return err
	}
	if saved, err := paths.LoadNetworks(); err != nil || !saved.Equal(*cluster) {
		if err := paths.SaveNetworks(*cluster); err != nil {
			return err
		}
	}
	m.reported.Store(cluster)
	if cluster.With(cfg.Networks()).Equal(m.Active) {
		return nil
	}
	return m.Node.RequestRestart("the cluster CIDRs have changed", "networks", cluster.String())
}

// PodNetworkWarnings describes each pod network of which this process uses only a part.
func PodNetworkWarnings(used, cluster networks.Ranges) (warnings []string) {
	for _, p := range used {
		if whole := cluster.Of(networks.FamilyOf(p.Addr())); whole != p && cluster.Covers(p) {
			warnings = append(warnings, fmt.Sprintf("this node uses the pod network %s, but the cluster's is %s, so it treats the other pods as external: remove clusterCIDR from noded.yaml if it is set, and restart noded", p, whole))
		}
	}
	return warnings
}
