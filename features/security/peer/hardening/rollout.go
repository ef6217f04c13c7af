package hardening

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/controlplane/operations"
	"github.com/tripod-cluster/tripod/internal/records"
)

// ErrRestart asks for a clean shutdown, so that systemd starts the peer again with the new settings.
var ErrRestart = fmt.Errorf("%w to apply the security settings", feature.ErrRestart)

// Run keeps this peer's report current. It returns ErrRestart when the cluster's settings differ from the active ones
// and this peer has taken the disruption lock.
func (m *Manager) Run(ctx context.Context) error {
	changed := m.deps.Records.Changes(ctx, security.Key) // the range includes the reports
	for lastError := ""; ; {
		done, err := m.reconcile(ctx)
		if errors.Is(err, ErrRestart) {
			m.log.Info("the cluster's security settings have changed; restarting this peer to apply them")
			m.writes.drain(ctx)
			return err
		}
		if err != nil && ctx.Err() == nil && !errors.Is(err, records.ErrChanged) && err.Error() != lastError {
			lastError = err.Error()
			m.log.Warn("cannot sync the security settings; retrying", "error", err)
		}
		var retry <-chan time.Time
		if !done {
			retry = time.After(retryInterval)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-retry:
		}
	}
}

// reconcile takes one step. done means that there is nothing to do until the store changes.
func (m *Manager) reconcile(ctx context.Context) (done bool, err error) {
	if !m.deps.Ready() {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	want, wantVersion, err := m.stored()
	if err != nil {
		return false, err
	}
	report := peerReport{Format: security.Format, Version: m.deps.Version, Settings: m.Active()}
	if want == report.Settings {
		err := m.storeReport(ctx, report)
		return err == nil, err
	}
	if err := m.deps.CheckNextStart(want); err != nil {
		report.Problem = err.Error()
		return false, errors.Join(err, m.storeReport(ctx, report))
	}
	peers, err := m.observePeers(ctx)
	if err != nil {
		return false, err
	}
	if !hasTurn(m.identity.ID, peers, want) {
		return false, m.storeReport(ctx, report)
	}
	restarting := report
	restarting.Restarting = true
	values := map[string]any{security.PeerReportsPrefix + m.identity.ID: restarting}
	restart := operations.Disruption{Kind: operation.Hardening, Peer: m.identity.Name, How: operation.Restart, Step: m.identity.ID}
	lock, err := m.deps.Operations.PrepareLock(ctx, restart, values)
	if err != nil {
		return false, errors.Join(err, m.storeReport(ctx, report))
	}
	if err := m.deps.Records.Write(ctx, values, slices.Concat(lock, legacyGuards(peers), []records.Version{wantVersion})...); err != nil {
		return false, err
	}
	// With the new copy, the etcd port never opens with the previous settings. Settle reports a failure to save it.
	_ = security.Sync(m.stateDir, want)
	return false, ErrRestart
}

// storeReport stores this peer's report if it has changed, and with it deletes the reports of former peers.
func (m *Manager) storeReport(ctx context.Context, report peerReport) error {
	reports, err := records.List[peerReport](m.deps.Records, security.PeerReportsPrefix)
	if err != nil || reports[m.identity.ID] == report {
		return err
	}
	for _, member := range m.deps.Raft.Members() {
		delete(reports, member.ID.String())
	}
	values := map[string]any{}
	for id := range reports {
		values[security.PeerReportsPrefix+id] = nil
	}
	values[security.PeerReportsPrefix+m.identity.ID] = report
	return m.deps.Records.Write(ctx, values)
}

// peerState combines a peer's Raft status with its report.
type peerState struct {
	id, name, version string
	reachable, leader bool
	report            peerReport
	reportVersion     records.Version
}

func (m *Manager) observePeers(ctx context.Context) (peers []peerState, err error) {
	ctx, cancel := context.WithTimeout(ctx, 4*time.Second)
	defer cancel()
	status := m.deps.Raft.Status(ctx)
	for _, p := range status.Peers {
		s := peerState{
			id: p.Member.ID.String(), name: p.Member.Name, version: p.Version,
			reachable: operations.PeerHealth(p).Problem == "", leader: p.Member.ID == status.Leader,
		}
		if s.reportVersion, err = m.deps.Records.Get(security.PeerReportsPrefix+s.id, &s.report); err != nil {
			return nil, err
		}
		peers = append(peers, s)
	}
	return peers, nil
}

// hasTurn reports whether the peer with the ID self is next. A peer that has not come back with the new settings halts the
// rollout. The leader restarts last, so that the leadership and the virtual IP move only once.
func hasTurn(self string, peers []peerState, want security.Settings) bool {
	isLeader := slices.ContainsFunc(peers, func(p peerState) bool { return p.id == self && p.leader })
	return !slices.ContainsFunc(peers, func(p peerState) bool {
		return p.id != self && (p.report.Restarting || isLeader && p.reachable && p.report.Settings != want)
	})
}
