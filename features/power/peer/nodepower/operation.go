package nodepower

import (
	"context"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/controlplane/operations"
	"github.com/tripod-cluster/tripod/features/power"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

// admit stores a request. Only one that stops a working voter or Ceph host can conflict with another operation: a power-on,
// or the power cycle of a host that hangs, may be what that operation needs.
func (m *Manager) admit(ctx context.Context, hosts *power.Hosts, node *corev1.Node, request machine.Request) (stored *machine.Request, err error) {
	stopsCeph := hosts.RunsCeph(node.Name) && kubenode.IsReady(node)
	if request.Action == machine.ActionOn || !stopsCeph && (hosts.PeerOn(node) == "" || !hosts.Voters(ctx)[hosts.PeerOn(node)]) {
		return hosts.Machines.Submit(ctx, node, request)
	}
	err = m.Operations.Admit(ctx, operation.PeerPower, func(ctx context.Context) error {
		stored, err = hosts.Machines.Submit(ctx, node, request)
		return err
	})
	return stored, err
}

// LockPeer implements power.Hosts.LockPeer.
func (m *Manager) LockPeer(ctx context.Context, peer, step string) error {
	return m.Operations.Lock(ctx, operations.Disruption{Kind: operation.PeerPower, Peer: peer, How: operation.PowerOff, Step: step})
}

// Unfinished is the operations.Source of the requests that switch off a peer or a Ceph host.
func (m *Manager) Unfinished(ctx context.Context) ([]operation.Status, error) {
	hosts, err := m.Hosts()
	if err != nil {
		return nil, err
	}
	return hosts.Unfinished(ctx)
}
