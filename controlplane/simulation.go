package controlplane

import (
	"slices"

	"github.com/tripod-cluster/tripod/internal/security"
	"github.com/tripod-cluster/tripod/internal/security/podsecurity"
	"github.com/tripod-cluster/tripod/internal/whatif/simulation"
)

// simulate returns the leader's simulation of the cluster, with this peer's Pod Security settings.
func (p *Peer) simulate() (*simulation.Simulation, error) {
	sim, err := p.leader.Simulate()
	if err != nil || slices.Contains(p.cfg.DisableAdmissionPlugins, podsecurity.Plugin) {
		return sim, err
	}
	load := podsecurity.Read
	if p.security.Active().Profile == security.CIS {
		load = podsecurity.Merge
	}
	config, err := load(p.cfg.AdmissionConfig)
	if err != nil { // The file may have been edited since the start. That must not stop the autoscaler.
		p.log.Debug("cannot read the Pod Security defaults; simulating only the namespaces' labels", "err", err)
	}
	checker, err := podsecurity.NewChecker(config.PodSecurity, sim.Initial().Namespaces)
	if err != nil {
		return nil, err
	}
	sim.SetPodSecurity(checker.Rejection)
	return sim, nil
}
