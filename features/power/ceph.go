package power

import (
	"context"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

// Ceph knows which hosts the cluster's Ceph needs.
type Ceph interface {
	// RunsDaemons reports whether a node's host has Ceph daemons. It does not call Ceph.
	RunsDaemons(node string) bool
	// MayStop returns nil if all volumes stay available without a node's host, and otherwise the reason.
	MayStop(ctx context.Context, node string) error
}

func (h *Hosts) checkCeph(ctx context.Context, node *corev1.Node, request *machine.Request) error {
	switch {
	case !h.RunsCeph(node.Name):
		return nil
	case request.Requester != machine.ByOperator:
		return fmt.Errorf("%s has Ceph daemons, and such hosts are never switched off automatically", node.Name)
	case request.IgnorePods && !kubenode.IsReady(node): // The power cycle of a host that hangs may be what Ceph needs.
		return nil
	}
	if err := h.checkNoRecentCephShutdown(ctx, node.Name); err != nil {
		return err
	}
	if err := h.Ceph.MayStop(ctx, node.Name); err != nil {
		return fmt.Errorf("%w: wait until Ceph has recovered (see `controld storage`), or run `systemctl poweroff` on the host to stop it anyway", err)
	}
	return nil
}

// checkNoRecentCephShutdown returns an error while Ceph may still count on another host that is being switched off.
func (h *Hosts) checkNoRecentCephShutdown(ctx context.Context, except string) error {
	for _, other := range h.Nodes() {
		if other.Name == except || !h.Ceph.RunsDaemons(other.Name) {
			continue
		}
		m, err := h.Machines.Get(ctx, other.Name)
		if apierrors.IsNotFound(err) {
			continue
		}
		if err != nil {
			return fmt.Errorf("check the other hosts of Ceph: %w", err)
		}
		r := m.Status.Request
		if r == nil || r.Action == machine.ActionOn && r.Phase != machine.PoweringOff {
			continue
		}
		if r.Active() || r.Phase == machine.Succeeded && time.Since(r.PhaseTime.Time).Abs() < operation.CephDetectionTime {
			return fmt.Errorf("%s also has Ceph daemons, and Ceph may not have detected its shutdown yet: try again a minute after its power request has ended", other.Name)
		}
	}
	return nil
}
