// Package autoscaler connects the autoscaler, which is a controller, to the other features of a peer.
package autoscaler

import (
	"context"

	"github.com/tripod-cluster/tripod/api/autoscaling"
	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	fencingpeer "github.com/tripod-cluster/tripod/features/fencing/peer"
	controller "github.com/tripod-cluster/tripod/features/power/controllers/autoscaler"
	whatifpeer "github.com/tripod-cluster/tripod/features/whatif/peer"
)

// Feature reports the autoscaler's scale-downs and problems, which it records on the Nodes.
func Feature(api feature.API) feature.Feature {
	return feature.Feature{
		Operations: feature.Operations{operation.ScaleDown: func(context.Context) ([]operation.Status, error) {
			return autoscaling.ScaleDowns(api.CachedNodes()), nil
		}},
		Check: func(_ context.Context, s *peer.Status) []health.Warning {
			return feature.AddProblems(s, feature.WarningsByNode(health.AutoscalingFailing, autoscaling.Problems(api.CachedNodes())))
		},
	}
}

// Config is called whenever the controllers start, which includes every change of the CAs.
func Config(p *feature.Peer, predictor *whatifpeer.Predictor, fencer *fencingpeer.Manager) (controller.Config, error) {
	generations, err := p.PKI.Generations()
	if err != nil {
		return controller.Config{}, err
	}
	return controller.Config{
		Simulate: predictor.Simulate, IsWitness: fencer.IsWitness, CAGeneration: generations[0].Number,
		Upgrade: func() (controller.Upgrade, error) {
			others, err := p.Operations.List(context.Background(), operation.ScaleDown.Rule().WaitsFor...)
			for _, other := range others {
				if other.Kind != operation.Poweroff { // A power-off pauses the whole controller, and must not start hosts.
					return controller.Upgrade{InProgress: true, Skip: other.SkippedNodes}, err
				}
			}
			return controller.Upgrade{}, err
		},
	}, nil
}
