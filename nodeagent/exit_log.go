package nodeagent

import (
	"log/slog"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

// exitLog logs each exit of a pod's containers once.
type exitLog struct {
	// since leaves out the exits from before a restart of noded, which the runtime still reports.
	since  time.Time
	logged []string // container IDs
}

func (l *exitLog) logNew(log *slog.Logger, containers []pods.Container) {
	var exited []string
	for i := range containers {
		c := &containers[i]
		if c.State != pods.Exited || c.FinishedAt.Before(l.since) {
			continue
		}
		exited = append(exited, c.ID)
		if !slices.Contains(l.logged, c.ID) {
			log.Info("container exited", "container", c.Name, "id", c.ID, "attempt", c.Attempt, "exitCode", c.ExitCode, "reason", c.Reason)
		}
	}
	l.logged = exited
}
