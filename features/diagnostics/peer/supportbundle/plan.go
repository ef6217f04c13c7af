package supportbundle

import (
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/features/diagnostics/hostdiagnostics"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

const (
	// minHostBytes is the least content that is worth collecting from a host.
	minHostBytes = 64 << 10
	// hostOverheadBytes covers the tar headers of a host's files, and their growth by redaction.
	hostOverheadBytes = 48 << 10
)

// target is a machine to collect files from.
type target struct {
	name  string
	local bool
	// endpoints are tried in order. noded comes first, because controld may not read journals and kernel rules.
	endpoints []hostclient.Host
	// important is set for a peer, and for a node that reports that it is not Ready.
	important bool
	// maxBytes is 0 if the bundle has no room for the machine.
	maxBytes int
}

// planTargets lists each machine once: the peers, then the nodes that are not Ready, then the other nodes. If selected
// is not empty, it names the nodes to include.
func planTargets(hosts hostclient.Hosts, selected []string) ([]target, error) {
	for _, name := range selected {
		if !slices.ContainsFunc(slices.Concat(hosts.Peers, hosts.Nodes), func(h hostclient.Host) bool { return h.Name == name }) {
			return nil, fmt.Errorf("this peer knows no node named %q: check --node against `controld status`", name)
		}
	}
	nodes := slices.Clone(hosts.Nodes)
	var important, others []target
	for _, p := range hosts.Peers {
		t := target{name: p.Name, local: p.Self, important: true}
		// Only the name identifies a peer's node, because a node can claim any address.
		if i := slices.IndexFunc(nodes, func(n hostclient.Host) bool { return n.Name == p.Name }); i >= 0 {
			t.endpoints = []hostclient.Host{nodes[i]}
			nodes = slices.Delete(nodes, i, i+1)
		}
		t.endpoints = append(t.endpoints, p)
		important = append(important, t)
	}
	for _, n := range nodes {
		switch t := (target{name: n.Name, endpoints: []hostclient.Host{n}, important: reportsNotReady(n.Node)}); {
		case len(selected) > 0 && !slices.Contains(selected, n.Name):
		case t.important:
			important = append(important, t)
		default:
			others = append(others, t)
		}
	}
	return append(important, others...), nil
}

// reportsNotReady is false for a silent node, which is probably off and would leave a large share unused.
func reportsNotReady(node *corev1.Node) bool {
	return kubenode.ReadyCondition(node).Status == corev1.ConditionFalse
}

// divideSpace sets the targets' limits. Each target gets the minimum, in order, while the space lasts. The remainder is
// shared, and an important target gets a much larger share.
func divideSpace(targets []target, space int64) {
	weight := func(t target) int64 {
		if t.important {
			return 64
		}
		return 1
	}
	targets = targets[:min(int64(len(targets)), space/(minHostBytes+hostOverheadBytes))]
	var totalWeight int64
	for _, t := range targets {
		totalWeight += weight(t)
		space -= minHostBytes + hostOverheadBytes
	}
	for i, t := range targets {
		extra := min(space/totalWeight*weight(t), hostdiagnostics.MaxBytes-minHostBytes)
		targets[i].maxBytes = minHostBytes + int(extra)
		space, totalWeight = space-extra, totalWeight-weight(t)
	}
}
