package peer

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/siteconfig"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/controlplane/operations"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/records"
)

const (
	taskName      = "site settings"
	storeTimeout  = 20 * time.Second
	statusTimeout = 2 * time.Second
	retryInterval = 500 * time.Millisecond
	// rereadInterval and the API server's own interval together keep a changed authenticationConfig within ten seconds.
	rereadInterval = 2 * time.Second
	// timeForRestartsByHand lets an operator who restarts one peer after the other finish undisturbed.
	timeForRestartsByHand = time.Minute
	// maxWaitBeforeStop leaves a stop most of the time that systemd gives it.
	maxWaitBeforeStop = 10 * time.Second
)

var errRestart = fmt.Errorf("%w to apply the site's settings", feature.ErrRestart)

// run follows the store and this peer's files. It returns errRestart when this peer has taken the disruption lock.
func (m *Manager) run(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return nil
	case <-m.settled:
	}
	if err := m.awaitTrial(ctx); err != nil {
		return err
	}
	changed, reread := m.deps.Secrets.Records.Changes(ctx, siteconfig.Prefix), time.Tick(rereadInterval)
	restarts, lastError := restarter{Manager: m}, ""
	for {
		outcome, err := restarts.step(ctx)
		if outcome == operations.RestartNow {
			m.log.Info("the site's settings have changed; restarting this peer to apply them", "keys", m.started.NeedRestart(m.resolve().Wanted))
			m.deps.DrainWrites(ctx)
			return errRestart
		}
		if err != nil && ctx.Err() == nil && !errors.Is(err, records.ErrChanged) && err.Error() != lastError {
			lastError = err.Error()
			m.log.Warn("cannot sync the site's settings; retrying", "error", err)
		}
		var retry <-chan time.Time
		if outcome == operations.Retry {
			retry = time.After(retryInterval)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-reread:
			m.rereadFiles()
		case <-changed:
		case <-m.wake:
		case <-retry:
		}
	}
}

func (m *Manager) wakeUp() {
	select {
	case m.wake <- struct{}{}:
	default:
	}
}

// restarter decides when this peer restarts.
type restarter struct {
	*Manager
	// outdatedSince is when this process first saw the settings that have the digest outdatedBy.
	outdatedBy    string
	outdatedSince time.Time
}

func (r *restarter) step(ctx context.Context) (operations.Outcome, error) {
	if !r.deps.Ready() {
		return operations.Retry, r.refresh()
	}
	editErr := r.storeEdits(ctx)
	if errors.Is(editErr, errNoRecord) {
		return operations.Done, nil // The next offer changes the store.
	}
	if r.resolve().Trial.Failure != "" { // A report would let the next peer restart with the values that have failed here.
		return operations.Retry, editErr
	}
	outcome, err := operations.Rollout{
		Registry: r.deps.Operations, Kind: operation.Reconfigure, Order: operations.LeaderLast, PeerID: r.id.ID, Ready: r.deps.Ready,
		ReportsPrefix: siteconfig.ReportsPrefix, Observe: func() (operations.Observation, error) { return r.observe(ctx) },
	}.Reconcile(ctx)
	if errors.Is(err, errWaiting) {
		err = nil
	}
	if outcome == operations.Done {
		outcome, err = r.endTrial(ctx)
	}
	return outcome, errors.Join(editErr, err)
}

var errWaiting = errors.New("this peer waits before it restarts")

func (r *restarter) observe(ctx context.Context) (operations.Observation, error) {
	record, version, err := r.stored()
	if err != nil {
		return operations.Observation{}, err
	}
	v := r.resolve()
	if v.state.Record == nil || v.state.Record.Generation != record.Generation {
		return operations.Observation{}, records.ErrChanged
	}
	reports, err := r.reports()
	if err != nil {
		return operations.Observation{}, err
	}
	// A peer that has started with an edit keeps running while the site has yet to take it.
	outdated := len(r.started.NeedRestart(v.Wanted)) > 0 && len(r.started.NeedRestart(v.Stored)) > 0
	report := siteconfig.Report{Format: siteconfig.Format, Generation: record.Generation, Outdated: outdated, NotInFile: r.notInFile(record, v)}
	// A parser's error can quote a file with credentials, and a report is not encrypted.
	switch {
	case r.lastApplyError() != nil:
		report.Problem = "it cannot write them to its disk: `journalctl -u controld` there shows why"
	case outdated && (v.Trial.OwnEdits || r.deps.CheckNextStart() != nil):
		report.Problem = "it would not start with its files as they are: `systemctl reload controld` there shows why"
	case outdated:
		report.Waiting = r.reasonToWait(ctx, record, reports, v.Wanted)
	}
	return operations.Observation{
		Outdated: outdated, Step: r.id.ID, Guards: []records.Version{version},
		Report: func(restarting bool, _ string) any { report.Restarting = restarting; return report },
		Progress: func(id string) operations.Progress {
			return operations.ProgressOf(!isApplied(reports[id], record), reports[id].Restarting)
		},
		CheckNextStart: func() error {
			if report.Problem != "" || report.Waiting != "" {
				return errWaiting
			}
			return nil
		},
	}, nil
}

// notInFile counts a line that the legacy profile keeps from the site as the site's value, because this peer runs with it.
func (m *Manager) notInFile(record siteconfig.Record, v view) []string {
	_, withheld := m.shareable(v.Edits.Readable())
	record.Settings = record.Settings.With(withheld.Settings())
	return record.NotInFile(m.id.ID, v.lines)
}

func (m *Manager) lastApplyError() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.applyErr
}

func (r *restarter) reasonToWait(ctx context.Context, record siteconfig.Record, reports map[string]siteconfig.Report, wanted siteconfig.Settings) string {
	if digest := wanted.RestartDigest(); digest != r.outdatedBy {
		r.outdatedBy, r.outdatedSince = digest, time.Now()
	}
	if record.RestartedByHand && time.Since(r.outdatedSince) < timeForRestartsByHand {
		return "it restarts within a minute, unless it is restarted by hand"
	}
	if reason := r.reasonAmongPeers(ctx, record, reports); reason != "" {
		return reason
	}
	// An adoption and the return to previous values are never refused, so they can meet another operation.
	others, _ := r.deps.Operations.List(ctx, operation.Reconfigure.Rule().RefusedBy()...) // The disruption lock still applies.
	for _, other := range others {
		if operation.Conflict(operation.Reconfigure, []operation.Status{other}) != nil {
			return "it restarts after " + other.Kind.Rule().Title
		}
	}
	return ""
}

// reasonAmongPeers says why the other peers cannot spare this one now.
func (m *Manager) reasonAmongPeers(ctx context.Context, record siteconfig.Record, reports map[string]siteconfig.Report) string {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	var peers []operation.Peer
	starting := ""
	for _, p := range m.deps.Raft.Status(ctx).Peers {
		id := p.Member.ID.String()
		if id != m.id.ID && reports[id].Restarting {
			return "" // The disruption lock orders the restarts.
		}
		// A peer that was down when the values were set tries them without that lock.
		if id != m.id.ID && p.Reachable && len(record.Previous) > 0 && reports[id].Generation < record.Generation {
			starting = p.Member.Name
		}
		peers = append(peers, operations.PeerHealth(p))
	}
	if err := operation.MayStop(m.id.Name, operation.Restart, peers); err != nil {
		var down []string
		for _, p := range peers {
			if p.Problem != "" {
				down = append(down, "peer "+p.Name+" "+p.Problem)
			}
		}
		return fmt.Sprintf("%s; %v", strings.Join(down, ", "), err)
	}
	if starting != "" {
		return "it restarts after peer " + starting + " has seen the change"
	}
	// Two peers cannot restart without an outage, and a replacement is about to bring the third.
	if replacing, _ := m.deps.Operations.List(ctx, operation.HostReplacement); len(peers) == 2 && len(replacing) > 0 {
		return "it restarts when the replacement of the lost peer has joined"
	}
	return ""
}

// endTrial makes the new values permanent when every reachable peer serves with them.
func (m *Manager) endTrial(ctx context.Context) (operations.Outcome, error) {
	record, version, err := m.stored()
	if err != nil || len(record.Previous) == 0 {
		return operations.Done, err
	}
	peers, err := m.peerProgress(ctx, record)
	if err != nil {
		return operations.Retry, err
	}
	for _, p := range peers {
		if p.Restarting || p.Reachable && !p.Applied {
			return operations.Retry, nil
		}
	}
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	record.Previous, record.RestartedByHand = nil, false
	return operations.Retry, m.write(ctx, record, version)
}

// AwaitOtherRestart delays a stop for a short while if another peer is restarting by itself, which the operator who
// stops this one cannot know.
func (m *Manager) AwaitOtherRestart() {
	if !m.isSettled() {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), maxWaitBeforeStop)
	defer cancel()
	delay.Until(ctx, trialPollInterval, func() bool {
		reports, _ := m.reports() // Unreadable reports delay nothing.
		for _, member := range m.deps.Raft.Members() {
			if id := member.ID.String(); id != m.id.ID && reports[id].Restarting {
				return false
			}
		}
		return true
	})
}
