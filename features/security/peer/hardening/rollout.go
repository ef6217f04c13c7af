package hardening

import (
	"context"
	"fmt"
	"time"

	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/api/security/podsecurity"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/controlplane/operations"
	"github.com/tripod-cluster/tripod/internal/records"
)

// ErrRestart asks for a clean shutdown, so that systemd starts the peer again with the new settings.
var ErrRestart = fmt.Errorf("%w to apply the security settings", feature.ErrRestart)

// Run keeps this peer's report current. It returns ErrRestart when the cluster's settings differ from the active ones
// and this peer has taken the disruption lock.
func (m *Manager) Run(ctx context.Context) error {
	if !m.rollout().AwaitRestart(ctx) {
		return nil
	}
	m.log.Info("the cluster's security settings have changed; restarting this peer to apply them")
	m.writes.drain(ctx)
	return ErrRestart
}

func (m *Manager) rollout() operations.Rollout {
	return operations.Rollout{
		Registry: m.deps.Operations, Kind: operation.Hardening, Order: operations.LeaderLast, PeerID: m.identity.ID,
		Subject: "the security settings", Log: m.log, Ready: m.deps.Ready,
		WatchPrefix: security.Key, ReportsPrefix: security.PeerReportsPrefix, Observe: m.observeRollout,
	}
}

func (m *Manager) observeRollout() (operations.Observation, error) {
	want, version, err := m.stored()
	if err != nil {
		return operations.Observation{}, err
	}
	reports, err := records.List[peerReport](m.deps.Records, security.PeerReportsPrefix)
	if err != nil {
		return operations.Observation{}, err
	}
	return operations.Observation{
		Outdated: m.Active() != want, Step: m.identity.ID, Guards: []records.Version{version},
		Report: func(restarting bool, problem string) any {
			return peerReport{
				Format: security.Format, Version: m.deps.Version, Settings: m.Active(), Restarting: restarting, Problem: problem,
				PeerSupport: podsecurity.PeerSupport{EnforcesBaseline: true},
			}
		},
		Progress: func(id string) operations.Progress {
			return operations.ProgressOf(reports[id].Settings != want, reports[id].Restarting)
		},
		CheckNextStart: m.deps.CheckNextStart,
		Prepare: func(context.Context) error {
			// With the new copy, the etcd port never opens with the previous settings. Settle reports a failure to save it.
			_ = security.Sync(m.stateDir, want)
			return nil
		},
	}, nil
}

// peerState combines a peer's Raft status with its report.
type peerState struct {
	id, name, version string
	reachable         bool
	report            peerReport
}

func (m *Manager) observePeers(ctx context.Context) (peers []peerState, err error) {
	ctx, cancel := context.WithTimeout(ctx, 4*time.Second)
	defer cancel()
	for _, p := range m.deps.Raft.Status(ctx).Peers {
		s := peerState{
			id: p.Member.ID.String(), name: p.Member.Name, version: p.Version,
			reachable: operations.PeerHealth(p).Problem == "",
		}
		if _, err := m.deps.Records.Get(security.PeerReportsPrefix+s.id, &s.report); err != nil {
			return nil, err
		}
		peers = append(peers, s)
	}
	return peers, nil
}
