package leader

import (
	"errors"

	"github.com/tripod-cluster/tripod/scheduling"
	"github.com/tripod-cluster/tripod/scheduling/simulation"
)

// Simulate returns a simulation of the cluster in the scheduler's engine. It works only on the leader.
func (r *Runner) Simulate() (*simulation.Simulation, error) {
	var scheduler *scheduling.Scheduler
	r.mu.Lock()
	leading := r.term != nil && !r.Identity.Alone
	if leading {
		scheduler = r.term.scheduler
	}
	r.mu.Unlock()
	if !leading {
		return nil, errors.New("the simulation needs a leader with a running scheduler: see `controld status`")
	}
	if scheduler == nil {
		return nil, simulation.ErrNotReady
	}
	return scheduler.Simulate()
}
