package peer

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/siteconfig"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/records"
)

func (m *Manager) reports() (map[string]siteconfig.Report, error) {
	return records.List[siteconfig.Report](m.deps.Secrets.Records, siteconfig.ReportsPrefix)
}

func isApplied(report siteconfig.Report, record siteconfig.Record) bool {
	return report.Generation == record.Generation && !report.Outdated && !report.Restarting && report.Problem == ""
}

func (m *Manager) progress(ctx context.Context) (siteconfig.Progress, error) {
	record, _, err := m.stored()
	if err != nil {
		return siteconfig.Progress{}, err
	}
	peers, err := m.peerProgress(ctx, record)
	return siteconfig.Progress{Generation: record.Generation, Peers: peers, Failure: record.Failure}, err
}

func (m *Manager) peerProgress(ctx context.Context, record siteconfig.Record) (peers []siteconfig.PeerProgress, err error) {
	reports, err := m.reports()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	for _, p := range m.deps.Raft.Status(ctx).Peers {
		report := reports[p.Member.ID.String()]
		peers = append(peers, siteconfig.PeerProgress{
			Name: p.Member.Name, Reachable: p.Reachable, Applied: isApplied(report, record), Restarting: report.Restarting,
			Problem: report.Problem, Waiting: report.Waiting,
		})
	}
	return peers, nil
}

// awaitLiveKeys gives the other peers a moment to read the record, so that a command that follows a reload finds the
// new values on the leader too.
func (m *Manager) awaitLiveKeys(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	delay.Until(ctx, 20*time.Millisecond, func() bool {
		record, _, err := m.stored()
		reports, reportsErr := m.reports()
		for _, member := range m.deps.Raft.Members() {
			if err == nil && reportsErr == nil && reports[member.ID.String()].Generation < record.Generation {
				return false
			}
		}
		return true
	})
}

// unfinished is the operations.Source of the restarts.
func (m *Manager) unfinished(context.Context) ([]operation.Status, error) {
	record, err := m.Record()
	if record == nil {
		return nil, err
	}
	reports, err := m.reports()
	if err != nil {
		return nil, err
	}
	s := operation.Status{Kind: operation.Reconfigure, State: operation.Running}
	var outdated []string
	var problem, waiting string
	for _, member := range m.deps.Raft.Members() {
		report := reports[member.ID.String()]
		switch {
		case report.Restarting:
			s.Steps, s.Progress = append(s.Steps, member.ID.String()), "waiting for peer "+member.Name+" to restart"
		case report.Outdated && report.Problem != "":
			problem = "peer " + member.Name + ": " + report.Problem
		case report.Outdated && report.Waiting != "":
			waiting = "peer " + member.Name + ": " + report.Waiting
		case report.Outdated, len(record.Previous) > 0 && report.Generation != record.Generation:
			outdated = append(outdated, member.Name)
		}
	}
	switch {
	case len(s.Steps) > 0:
	case problem != "":
		s.State, s.Progress = operation.Stopped, problem
	case waiting != "":
		if s.Progress = waiting; len(record.Previous) == 0 { // It may wait for an operation, which it must not refuse.
			s.State = operation.Waiting
		}
	case len(outdated) > 0:
		s.Progress = operation.Remaining(outdated)
	default:
		return nil, nil
	}
	return []operation.Status{s}, nil
}

func (m *Manager) warnings() (warnings []health.Warning) {
	if !m.isSettled() {
		return nil
	}
	record, err := m.Record()
	reports, reportsErr := m.reports()
	if err := errors.Join(err, reportsErr); err != nil {
		return []health.Warning{feature.Unchecked("", "the site's settings", err)}
	}
	if record == nil {
		return nil
	}
	for _, d := range record.Disagreements() {
		warnings = append(warnings, health.Newf(health.SiteSettingsDiffer, "", "the peers differ in a setting of the site: %s", d).WithSubject(d.Key))
	}
	for _, member := range m.deps.Raft.Members() {
		if problem := reports[member.ID.String()].Problem; problem != "" {
			warnings = append(warnings, health.Newf(health.SiteSettingsNotApplied, member.Name, "peer %s does not run with the site's settings, because %s", member.Name, problem))
		}
	}
	if f := record.Failure; f != nil {
		warnings = append(warnings, health.Newf(health.SiteSettingsTakenBack, "", "the change of %s was taken back at %s, because peer %s did not serve with it",
			strings.Join(f.Keys, ", "), f.Time.Format(time.RFC3339), f.Peer))
	}
	return warnings
}

// hostWarnings reports the edits that this peer runs with, or will start with, although the site does not have them.
func (m *Manager) hostWarnings() []health.Warning {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.editErr == nil {
		return nil
	}
	v := m.resolveLocked()
	if len(v.Edits) == 0 && v.state.Record != nil {
		return nil
	}
	keys := cmp.Or(strings.Join(slices.Sorted(maps.Keys(v.Edits)), ", "), "its keys")
	return []health.Warning{health.Newf(health.SiteSettingsNotApplied, m.id.Name,
		"the site does not have the values of %s in the controld.yaml of peer %s: `systemctl reload controld` there shows why", keys, m.id.Name).WithSubject("edits")}
}
