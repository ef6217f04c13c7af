package controlplane

import "github.com/tripod-cluster/tripod/controllers"

// autoscalerConfig is called whenever the controllers start, which includes every change of the CAs.
func (p *Peer) autoscalerConfig() (controllers.AutoscalerConfig, error) {
	generations, err := p.pkiDir().Generations()
	if err != nil {
		return controllers.AutoscalerConfig{}, err
	}
	return controllers.AutoscalerConfig{
		Simulate: p.simulate, IsWitness: p.fencing.IsWitness, CAGeneration: generations[0].Number,
		Upgrade: func() (controllers.UpgradeState, error) {
			plan, err := p.artifacts.Upgrades.Plan()
			return controllers.UpgradeState{InProgress: plan.Open(), Skip: plan.Skip}, err
		},
	}, nil
}
