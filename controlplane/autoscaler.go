package controlplane

import (
	"context"

	"github.com/tripod-cluster/tripod/controllers"
	"github.com/tripod-cluster/tripod/internal/operation"
	"github.com/tripod-cluster/tripod/internal/power/autoscaling"
)

// autoscalerConfig is called whenever the controllers start, which includes every change of the CAs.
func (p *Peer) autoscalerConfig() (controllers.AutoscalerConfig, error) {
	generations, err := p.pkiDir().Generations()
	if err != nil {
		return controllers.AutoscalerConfig{}, err
	}
	return controllers.AutoscalerConfig{
		Simulate: p.simulate, IsWitness: p.fencing.IsWitness, CAGeneration: generations[0].Number,
		Upgrade: func() (controllers.UpgradeState, error) {
			others, err := p.operations.List(context.Background(), operation.ScaleDown.Rule().WaitsFor...)
			for _, other := range others {
				if other.Kind != operation.Poweroff { // A power-off pauses the whole controller, and must not start hosts.
					return controllers.UpgradeState{InProgress: true, Skip: other.SkippedNodes}, err
				}
			}
			return controllers.UpgradeState{}, err
		},
	}, nil
}

func (p *Peer) scaleDowns(context.Context) ([]operation.Status, error) {
	return autoscaling.ScaleDowns(p.api.CachedNodes()), nil
}
