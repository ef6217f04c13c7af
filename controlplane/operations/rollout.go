package operations

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/raftfsm"
)

const rolloutRetryInterval = 500 * time.Millisecond

// Rollout restarts the peers one at a time, until each runs with a value that the store holds for the whole cluster.
//
// There is no coordinator. Every peer runs the Rollout and decides only about itself, from the reports of the others. The
// disruption lock keeps two peers from restarting at once, and a peer that does not come back halts the rollout.
type Rollout struct {
	Registry *Registry
	Kind     operation.Kind
	// Order must stay the same for a Kind across releases. Peers with different orders can wait for each other forever.
	Order Order
	// PeerID is this peer's ID.
	PeerID string
	// Subject names the value in logs, as "the security settings" does.
	Subject string
	Log     *slog.Logger
	// Ready reports whether this peer serves. Until then it stores no report, so the others keep waiting for it.
	Ready func() bool
	// WatchPrefix covers the key of the value.
	WatchPrefix string
	// ReportsPrefix, followed by a peer's ID, is the key of its report. It is empty if the feature stores the reports itself.
	ReportsPrefix string
	// Observe reads the value and the reports from the local store.
	Observe func() (Observation, error)
}

// Observation is the state of a Rollout as one peer sees it.
type Observation struct {
	// Outdated is set if this process does not run with the cluster's value. Otherwise, only Report is used.
	Outdated bool
	// Report returns this peer's report. It is required if the Rollout has a ReportsPrefix.
	Report func(restarting bool, problem string) any
	// Progress returns what the peer with the given ID has reported.
	Progress func(peerID string) Progress
	// CheckNextStart returns an error if this peer would not start again. The peer then keeps running.
	CheckNextStart func() error
	// Step is Disruption.Step for this peer's restart.
	Step string
	// Guards are the versions of the value. The lock is taken only if they are still current.
	Guards []records.Version
	// Prepare, if it is set, runs when this peer holds the lock. After an error, the peer tries again instead of restarting.
	Prepare func(context.Context) error
}

// Outcome is the result of Rollout.Reconcile.
type Outcome int

const (
	// Retry means that this peer waits for its turn, or that the step has failed.
	Retry Outcome = iota
	// Done means that there is nothing to do until the store changes.
	Done
	// RestartNow means that this peer holds the disruption lock, and must restart.
	RestartNow
)

// AwaitRestart keeps this peer's report current. It returns true when the peer must restart, and false when ctx ends.
func (r Rollout) AwaitRestart(ctx context.Context) bool {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	changed := r.Registry.Records.Changes(ctx, r.WatchPrefix)
	lastError := ""
	for {
		outcome, err := r.Reconcile(ctx)
		if err != nil && ctx.Err() == nil && !errors.Is(err, records.ErrChanged) && err.Error() != lastError {
			lastError = err.Error()
			r.Log.Warn("cannot sync "+r.Subject+"; retrying", "error", err)
		}
		var retry <-chan time.Time
		switch outcome {
		case RestartNow:
			return true
		case Retry:
			retry = time.After(rolloutRetryInterval)
		}
		select {
		case <-ctx.Done():
			return false
		case <-changed:
		case <-retry:
		}
	}
}

// Reconcile takes one step. With an error, the outcome is Retry.
func (r Rollout) Reconcile(ctx context.Context) (Outcome, error) {
	if !r.Ready() {
		return Retry, nil
	}
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	o, err := r.Observe()
	if err != nil {
		return Retry, err
	}
	if !o.Outdated {
		if err := r.storeReport(ctx, o, ""); err != nil {
			return Retry, err
		}
		return Done, nil
	}
	if problem := o.CheckNextStart(); problem != nil {
		return Retry, errors.Join(problem, r.storeReport(ctx, o, problem.Error()))
	}
	if err := r.storeReport(ctx, o, ""); err != nil {
		return Retry, err
	}
	if !r.Order.HasTurn(r.Registry.Self, r.peers(ctx, o)) {
		return Retry, nil
	}
	if err := r.lock(ctx, o); err != nil {
		return Retry, err
	}
	if o.Prepare != nil {
		if err := o.Prepare(ctx); err != nil {
			return Retry, err
		}
	}
	return RestartNow, nil
}

func (r Rollout) peers(ctx context.Context, o Observation) (peers []RolloutPeer) {
	ctx, cancel := context.WithTimeout(ctx, peerStatusTimeout)
	defer cancel()
	status := r.Registry.Raft.Status(ctx)
	for _, p := range status.Peers {
		peers = append(peers, RolloutPeer{
			Name: p.Member.Name, Progress: o.Progress(p.Member.ID.String()),
			Leader: p.Member.ID == status.Leader, Healthy: PeerHealth(p).Problem == "",
		})
	}
	return peers
}

// lock takes the disruption lock, and marks this peer's report as restarting in the same transaction.
func (r Rollout) lock(ctx context.Context, o Observation) error {
	values := map[string]any{}
	if r.ReportsPrefix != "" {
		values[r.ReportsPrefix+r.PeerID] = o.Report(true, "")
	}
	guards, err := r.Registry.PrepareLock(ctx, Disruption{Kind: r.Kind, Peer: r.Registry.Self, How: operation.Restart, Step: o.Step}, values)
	if err != nil {
		return err
	}
	return r.Registry.Records.Write(ctx, values, slices.Concat(guards, o.Guards)...)
}

// storeReport stores this peer's report if it has changed, and with it deletes the reports of former peers.
func (r Rollout) storeReport(ctx context.Context, o Observation, problem string) error {
	if r.ReportsPrefix == "" {
		return nil
	}
	report, err := json.Marshal(o.Report(false, problem))
	if err != nil {
		return err
	}
	stored, err := records.List[json.RawMessage](r.Registry.Records, r.ReportsPrefix)
	if err != nil {
		return err
	}
	if bytes.Equal(stored[r.PeerID], report) {
		return nil
	}
	values, members := map[string]any{}, r.Registry.Raft.Members()
	for id := range stored {
		if !slices.ContainsFunc(members, func(m raftfsm.Member) bool { return m.ID.String() == id }) {
			values[r.ReportsPrefix+id] = nil
		}
	}
	values[r.ReportsPrefix+r.PeerID] = json.RawMessage(report)
	return r.Registry.Records.Write(ctx, values)
}
