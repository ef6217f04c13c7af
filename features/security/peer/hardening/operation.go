package hardening

import (
	"context"

	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/internal/records"
)

// Unfinished is the operations.Source of hardening. The rollout counts as running only while peers have to restart.
func (m *Manager) Unfinished(context.Context) ([]operation.Status, error) {
	want, _, err := m.stored()
	if err != nil {
		return nil, err
	}
	reports, err := records.List[peerReport](m.deps.Records, security.PeerReportsPrefix)
	if err != nil {
		return nil, err
	}
	rollout, _ := m.Status() // It omits the nodes until their cache has synced.
	if len(rollout.Pending) == 0 {
		return nil, nil
	}
	s := operation.Status{Kind: operation.Hardening, State: operation.Waiting, Progress: operation.Remaining(rollout.Pending)}
	for _, member := range m.deps.Raft.Members() {
		r, reported := reports[member.ID.String()] // A new peer starts with the current settings.
		if r.Restarting {
			s.Steps = append(s.Steps, member.ID.String())
			s.Progress = "waiting for peer " + member.Name + " to restart"
		}
		if r.Restarting || reported && r.Settings != want {
			s.State = operation.Running
		}
	}
	if len(rollout.Blocked) > 0 && len(s.Steps) == 0 {
		s.State, s.Progress = operation.Stopped, operation.Remaining(rollout.Blocked)
	}
	return []operation.Status{s}, nil
}
