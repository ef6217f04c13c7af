package node

import (
	"context"
	"net/netip"
	"os/exec"
	"slices"

	"github.com/tripod-cluster/tripod/api/fencing/agentapi"
	"github.com/tripod-cluster/tripod/api/networks"
	"github.com/tripod-cluster/tripod/features/readdress/addressmap"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/nodeagent/bootstrap"
	"github.com/tripod-cluster/tripod/nodeagent/feature"
)

// Manager holds the node IPs, and restarts noded when they change.
type Manager struct {
	Node *feature.Node
	IPs  []netip.Addr // at most one per IP family; the first is the primary node IP

	cidrs   networks.Networks
	handler *Handler
}

// New chooses the node IPs for a cluster with the given CIDRs.
func New(n *feature.Node, cidrs networks.Networks) (m *Manager, err error) {
	m = &Manager{Node: n, cidrs: cidrs}
	if m.IPs, err = m.startupNodeIPs(); err != nil {
		return nil, err
	}
	m.handler = m.newAddressChangeHandler()
	return m, nil
}

// Feature returns the Manager's tasks and route. announced returns the LoadBalancer IPs that this node holds.
func (m *Manager) Feature(announced func() []netip.Addr) feature.Feature {
	tasks := []feature.Task{
		feature.Forever("machine identity", m.refreshMachineIdentity),
		{Name: "node IP watch", Run: func(ctx context.Context) error { return m.watchPrimaryIP(ctx, announced) }},
		{Name: "address change", Run: m.awaitAddressChange},
	}
	if m.cidrs.Has(m.cidrs.First().Other()) {
		tasks = append(tasks, feature.Task{Name: "secondary node IP watch", Run: m.watchSecondaryIP})
	}
	return feature.Feature{Tasks: tasks, Routes: []hostapi.Handler{hostapi.HandleRaw(addressmap.NodeRoute, m.handler.ServeHTTP)}}
}

// startupNodeIPs returns the node IPs. A host that has booted in another network may have no route to any known peer. It
// then starts with its previous address, so that the control plane can reach noded and send it the new addresses.
func (m *Manager) startupNodeIPs() ([]netip.Addr, error) {
	ips, err := nodeIPs(m.Node.Config(), m.cidrs, m.Node.Peers.Candidates())
	if err == nil {
		return ips, nil
	}
	for _, previous := range (bootstrap.Paths{Root: m.Node.Config().StateDir}).CertifiedAddresses() {
		if networks.FamilyOf(previous) == m.cidrs.First() {
			m.Node.Log.Warn("starting with this node's previous address; if the site has new addresses, run `controld readdress` on a peer", "ip", previous.String(), "err", err)
			return []netip.Addr{previous}, nil
		}
	}
	return nil, err
}

func (m *Manager) newAddressChangeHandler() *Handler {
	started, subnet := m.Node.Config(), subnetOf(m.IPs[0])
	return &Handler{
		ConfigFile: m.Node.ConfigFile(), Peers: m.Node.Peers, Address: m.IPs[0], Restart: make(chan struct{}, 1),
		NeedsRestart: func(peers []string) (bool, error) {
			next, err := m.Node.LoadConfig()
			if err != nil {
				return false, err
			}
			if next.NodeIP == started.NodeIP && next.Address == started.Address &&
				slices.Equal(next.Proxy.NodePortAddresses, m.Node.Config().Proxy.NodePortAddresses) &&
				!replacementAddress(next, m.IPs[0], subnet, peers).IsValid() {
				return false, nil
			}
			return true, m.Node.CheckNextStart()
		},
	}
}

// awaitAddressChange returns feature.ErrRestart when the control plane has sent addresses that need a restart.
func (m *Manager) awaitAddressChange(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-m.handler.Restart:
		m.Node.Log.Info("the cluster's addresses have changed: restarting noded; pods keep running")
		m.rebindFencingAgent(ctx)
		return feature.ErrRestart
	}
}

// rebindFencingAgent restarts the fencing agent if it runs and its listen address in noded.yaml has changed.
func (m *Manager) rebindFencingAgent(ctx context.Context) {
	if next, err := m.Node.LoadConfig(); err != nil || next.Address == m.Node.Config().Address {
		return
	}
	if output, err := exec.CommandContext(ctx, "systemctl", "try-restart", "--no-block", agentapi.Unit).CombinedOutput(); err != nil {
		m.Node.Log.Warn("cannot restart the fencing agent with its new address; run `systemctl restart noded-fencing`", "err", err, "output", string(output))
	}
}
