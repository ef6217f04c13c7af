package poweroff

import (
	"context"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/features/power"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

// host is one machine of the site. It has a peer, a node or both.
type host struct {
	name   string // of the node, if there is one
	peer   *hostclient.Host
	node   *corev1.Node
	target *power.Target // nil without power control
	voting bool          // the peer is up
}

func (h host) isPeer() bool { return h.peer != nil }

func (h host) ready() corev1.ConditionStatus {
	return kubenode.ReadyCondition(h.node).Status
}

func (h host) offOnPurpose() bool { return h.node != nil && machine.OffOnPurpose(h.node) }

// isKnownOff also needs the last reading of the power, because a Node keeps its taint while its host boots.
func (h host) isKnownOff() bool {
	return h.offOnPurpose() && (h.target == nil || h.target.Machine.Status.Power == machine.PowerOff && !h.target.Machine.Status.Request.Active())
}

// isUp reports whether the cluster considers the host to be running.
func (h host) isUp() bool {
	return !h.offOnPurpose() && (h.voting || h.ready() == corev1.ConditionTrue || h.ready() == corev1.ConditionFalse)
}

func (h host) bootID() string {
	if h.node == nil {
		return ""
	}
	return h.node.Status.NodeInfo.BootID
}

// inventory lists the hosts. It leaves out their power control if this peer's API server cannot provide it.
func (m *Manager) inventory(ctx context.Context) ([]host, error) {
	targets, err := m.targets(ctx)
	if err != nil {
		m.cfg.Log.Warn("cannot read the Machines; continuing without power control", "err", err)
	}
	return m.hostsWith(ctx, targets)
}

func (m *Manager) hostsWith(ctx context.Context, targets map[string]power.Target) ([]host, error) {
	daemons, err := m.cfg.ListHosts(ctx)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	return mergeHosts(daemons, targets, m.cfg.Voters(ctx)), nil
}

func (m *Manager) targets(ctx context.Context) (map[string]power.Target, error) {
	control, err := m.cfg.Power()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	return control.Targets(ctx)
}

// mergeHosts returns the hosts of the peers, followed by the other nodes.
func mergeHosts(daemons hostclient.Hosts, targets map[string]power.Target, voters map[string]bool) []host {
	var hosts []host
	var nodes []*corev1.Node
	for _, n := range daemons.Nodes {
		nodes = append(nodes, n.Node)
	}
	for _, p := range daemons.Peers {
		address, _ := netip.ParseAddr(p.Address) // Without an address, the peer is matched by name.
		node := power.NodeOf(power.Peer{ID: p.ID, Name: p.Name, Address: address}, nodes)
		nodes = slices.DeleteFunc(nodes, func(n *corev1.Node) bool { return n == node })
		hosts = append(hosts, host{name: p.Name, peer: &p, node: node, voting: p.Self || voters[p.Name]})
	}
	for _, node := range nodes {
		hosts = append(hosts, host{node: node})
	}
	for i := range hosts {
		h := &hosts[i]
		if h.node != nil {
			h.name = h.node.Name
		}
		if target, ok := targets[h.name]; ok {
			h.target = &target
		}
	}
	return hosts
}

// bootIDs maps the name of each host that should return to its boot ID before the power-off.
type bootIDs map[string]string

// expectedHosts returns the hosts that are up, and those that have not returned from an earlier power-off yet.
func expectedHosts(hosts []host, earlier bootIDs) bootIDs {
	expected := bootIDs{}
	for _, h := range hosts {
		if _, awaited := earlier[h.name]; awaited || h.isUp() {
			expected[h.name] = h.bootID()
		}
	}
	return expected
}

// missingHosts returns the expected hosts that are not back. A Ready condition may be from before the power-off, so it
// counts only together with a new boot ID, or when statusIsCurrent is set.
func missingHosts(hosts []host, expected bootIDs, statusIsCurrent bool) []host {
	return slices.DeleteFunc(slices.Clone(hosts), func(h host) bool {
		oldBoot, awaited := expected[h.name]
		switch {
		case !awaited || h.offOnPurpose():
			return true
		case h.node == nil:
			return h.voting
		}
		tainted := slices.ContainsFunc(h.node.Spec.Taints, func(t corev1.Taint) bool {
			return t.Key == corev1.TaintNodeNotReady || t.Key == corev1.TaintNodeUnreachable
		})
		return h.ready() == corev1.ConditionTrue && !tainted && (statusIsCurrent || h.bootID() != oldBoot)
	})
}
