package controlplane

import (
	"context"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/controlplane/internal/diagnostics/timeline"
	"github.com/tripod-cluster/tripod/controlplane/internal/power/poweroff"
	"github.com/tripod-cluster/tripod/internal/diagnostics/health"
	"github.com/tripod-cluster/tripod/internal/power/sitepower"
	"github.com/tripod-cluster/tripod/internal/records"
)

// newPoweroffManager needs only the open store. The manager uses the other components once they run.
func (p *Peer) newPoweroffManager(runtimeDir string) *poweroff.Manager {
	return poweroff.New(poweroff.Config{
		StateDir: p.cfg.StateDir, RuntimeDir: runtimeDir, PKI: p.pkiDir(), Boot: sitepower.CurrentBoot(), Drill: p.id.Alone,
		Records: records.Store{Local: p.store, Proposer: p.writes}, ClusterID: p.node.ClusterID, Voters: p.powerConfig().Voters,
		ListHosts: p.listHosts, Target: p.hostClient().Target, Power: p.powerHosts,
		NodeGracePeriod: time.Duration(p.cfg.NodeMonitorGracePeriod), Log: p.log,
		Pods: func() ([]*corev1.Pod, error) {
			_, _, pods, err := p.api.CachedNodesAndPods()
			return pods, err
		},
		Snapshot: func(ctx context.Context) error {
			_, err := p.snapshots.Save(ctx, true)
			return err
		},
		Operations: p.operations,
		Record:     func(message string) { p.timeline.Record(timeline.KindPower, "site", message) },
	})
}

func (p *Peer) poweroffWarnings() []health.Warning {
	if p.poweroff == nil {
		return nil
	}
	return p.poweroff.Warnings()
}
