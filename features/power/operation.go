package power

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/api/operation"
)

// shutdown is an active request that switches a host off, at least for a moment.
type shutdown struct {
	node    *corev1.Node
	request *machine.Request
}

// RunsCeph reports whether a node's host has Ceph daemons.
func (h *Hosts) RunsCeph(node string) bool { return h.Ceph != nil && h.Ceph.RunsDaemons(node) }

// shutdowns returns those of the peers and, if withCeph is set, of the hosts with Ceph daemons.
func (h *Hosts) shutdowns(ctx context.Context, withCeph bool) (found []shutdown, _ error) {
	peers := h.Peers()
	for _, node := range h.Nodes() {
		if !IsPeer(node, peers) && (!withCeph || !h.RunsCeph(node.Name)) {
			continue
		}
		m, err := h.Machines.Get(ctx, node.Name)
		if apierrors.IsNotFound(err) {
			continue
		}
		if err != nil {
			return nil, err
		}
		if r := m.Status.Request; r.Active() && (r.Action != machine.ActionOn || r.Phase == machine.PoweringOff) {
			found = append(found, shutdown{node, r})
		}
	}
	return found, nil
}

// step names the boot that ends, because a later request can take over a shutdown in progress.
func (s shutdown) step() string { return s.node.Name + " " + s.request.BootID }

// Unfinished describes the requests that switch off a host with a peer or with Ceph daemons. It needs a quorum.
func (h *Hosts) Unfinished(ctx context.Context) (found []operation.Status, _ error) {
	shutdowns, err := h.shutdowns(ctx, true)
	for _, s := range shutdowns {
		status := operation.Status{
			Kind: operation.PeerPower, State: operation.Running, Steps: []string{s.step()}, Hosts: []string{s.node.Name},
			Progress: fmt.Sprintf("the request for %s is in the phase %s", s.node.Name, s.request.Phase),
		}
		if s.request.Phase == machine.Pending {
			status.Cancel = "controld node power on " + s.node.Name
		}
		found = append(found, status)
	}
	return found, err
}

// lock takes the disruption lock if the host is a peer's.
func (h *Hosts) lock(ctx context.Context, s shutdown) error {
	if peer := h.PeerOn(s.node); peer != "" && h.LockPeer != nil {
		return h.LockPeer(ctx, peer, s.step())
	}
	return nil
}
