package leader

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/tripod-cluster/tripod/api/peer"
)

// SchedulerHealth returns the scheduler's health for `kubectl get componentstatuses`. A follower reports it as healthy
// whenever the cluster has a leader.
func (r *Runner) SchedulerHealth() error {
	return r.tasksHealth(func(task string) bool { return task == "scheduler" })
}

// ControllersHealth is like SchedulerHealth, for the controllers.
func (r *Runner) ControllersHealth() error {
	return r.tasksHealth(func(task string) bool { return strings.HasPrefix(task, "controller/") })
}

func (r *Runner) tasksHealth(matches func(task string) bool) error {
	if err := r.CheckLeader(); err != nil {
		return err
	}
	return firstUnhealthy(r.Status(), matches)
}

// firstUnhealthy returns an error for the first unhealthy task that matches. The task that runs the controllers and the
// scheduler always matches.
func firstUnhealthy(tasks []peer.DutyStatus, matches func(task string) bool) error {
	for _, d := range tasks {
		if !d.Healthy && (d.Name == controllersTask || matches(d.Name)) {
			return fmt.Errorf("%s: %s", d.Name, cmp.Or(d.LastError, d.Message, "not healthy"))
		}
	}
	return nil
}
