package controlplane

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/tripod-cluster/tripod/controlplane/peer"
)

// schedulerHealth returns the scheduler's health for `kubectl get componentstatuses`. A follower reports it as healthy
// whenever the cluster has a leader.
func (p *Peer) schedulerHealth() error {
	return p.dutiesHealth(func(duty string) bool { return duty == "scheduler" })
}

// controllersHealth is like SchedulerHealth, for the controllers.
func (p *Peer) controllersHealth() error {
	return p.dutiesHealth(func(duty string) bool { return strings.HasPrefix(duty, "controller/") })
}

func (p *Peer) dutiesHealth(of func(duty string) bool) error {
	if err := p.hasLeader(); err != nil {
		return err
	}
	p.mu.Lock()
	term := p.term
	p.mu.Unlock()
	if term == nil {
		return nil
	}
	return firstSick(term.status(), of)
}

// firstSick returns an error for the first unhealthy task that matches. The task that runs the controllers and the
// scheduler always matches.
func firstSick(duties []peer.DutyStatus, of func(duty string) bool) error {
	for _, d := range duties {
		if !d.Healthy && (d.Name == deciders || of(d.Name)) {
			return fmt.Errorf("%s: %s", d.Name, cmp.Or(d.LastError, d.Message, "not healthy"))
		}
	}
	return nil
}
