package peer

import (
	"context"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/features/ceph"
	"github.com/tripod-cluster/tripod/features/replacement"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

func (p *pass) advanceCeph(ctx context.Context) error {
	r := p.record.Replacement
	var o replacement.CephState
	if r.Progress.NodeJoined && (r.Ceph.Monitor || len(r.Ceph.OSDs) > 0) {
		node, err := p.cluster.newNode(ctx, r)
		if err != nil {
			return err
		}
		if o.NewNodeIsReady = kubenode.IsReady(node); o.NewNodeIsReady {
			layout, err := p.Ceph.Layout(ctx)
			if err != nil {
				return err
			}
			o.OSDs = osdStates(layout, node)
		}
	}
	step := r.PlanCeph(o)
	p.run(step, func() error {
		// The step is shown now, because it can take days. A retry leaves the earlier failure in view.
		if shown := r.Progress.Remaining[replacement.CephPart]; len(shown) == 0 || shown[0].State != operation.Stopped || step.Action == replacement.RemoveOSD {
			if err := p.storeRemaining(ctx, []replacement.Step{step}); err != nil {
				return err
			}
		}
		return p.changeCeph(ctx, step)
	})
	return nil
}

func osdStates(layout ceph.Layout, newNode *corev1.Node) map[string]replacement.OSDState {
	states := map[string]replacement.OSDState{}
	for _, osd := range layout.OSDs {
		switch {
		case !osd.Up:
			states[osd.UUID] = replacement.OSDDown
		case slices.ContainsFunc(newNode.Status.Addresses, func(a corev1.NodeAddress) bool { return a.Address == osd.Address.Addr().String() }):
			states[osd.UUID] = replacement.OSDOnNewHost
		default:
			states[osd.UUID] = replacement.OSDElsewhere
		}
	}
	return states
}

func (p *pass) changeCeph(ctx context.Context, step replacement.Step) error {
	r := p.record.Replacement
	switch step.Action {
	case replacement.ReplaceMonitor:
		if err := p.Ceph.MoveMonitor(ctx, r.Node.Name, r.NewName); err != nil {
			return err
		}
		return p.update(ctx, func(stored *replacement.Replacement) { stored.Progress.MonitorReplaced = true })
	case replacement.AddDisk:
		return p.Ceph.AddOSD(ctx, cephapi.AddDiskRequest{Node: r.NewName, Device: step.Disk.Device, Memory: step.Disk.MemoryBytes}, step.Disk.UUID)
	case replacement.RemoveOSD:
		return p.Ceph.RemoveOSD(ctx, step.OSD.ID)
	case replacement.RemoveCephHost:
		if cephapi.HostOf(r.Node.Name) != cephapi.HostOf(r.NewName) {
			if err := p.Ceph.RemoveHost(ctx, r.Node.Name); err != nil {
				return err
			}
		}
		return p.update(ctx, func(stored *replacement.Replacement) { stored.Progress.CephHostRemoved = true })
	default:
		return fmt.Errorf("the action %d does not apply to Ceph", step.Action)
	}
}
