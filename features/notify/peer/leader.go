package peer

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/features/notify"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/records"
)

const (
	stateKey     = "/tripod/notify/state"
	stateFormat  = 1
	storeTimeout = 5 * time.Second
)

// siteState is the value of stateKey. Only the leader writes it.
type siteState struct {
	Format int `json:"format"`
	// Cluster is the ID for which the state is valid, so that a restore sends no old messages.
	Cluster uint64 `json:"cluster,string"`
	notify.State
	Outbox notify.Outbox `json:"outbox"`
}

func (n *notifier) readState() (siteState, records.Version, error) {
	var state siteState
	version, err := n.Records.Get(stateKey, &state)
	if err != nil {
		return state, version, err
	}
	if state.Format > stateFormat {
		return state, version, fmt.Errorf("a later release has written %s: upgrade this peer", stateKey)
	}
	if state.Cluster != n.Raft.ClusterID() {
		state = siteState{Format: stateFormat, Cluster: n.Raft.ClusterID()}
	}
	return state, version, nil
}

// lead does nothing while the site has no channel.
func (n *notifier) lead(ctx context.Context) error {
	for delay.Until(ctx, time.Second, func() bool { return len(n.channels()) > 0 }) && ctx.Err() == nil {
		if err := n.notify(ctx); err != nil && ctx.Err() == nil && !errors.Is(err, records.ErrChanged) {
			return err
		}
	}
	return nil
}

// notify runs until ctx ends, the last channel is removed, or another leader has written the state.
func (n *notifier) notify(ctx context.Context) error {
	if err := n.Records.ReadIndex(ctx); err != nil {
		return err
	}
	state, version, err := n.readState()
	if err != nil {
		return err
	}
	box := &mailbox[siteState]{outbox: func(s *siteState) *notify.Outbox { return &s.Outbox }, save: stateWriter(n.Records, version)}
	if err := box.load(state); err != nil {
		return err
	}
	decider, observer := notify.NewDecider(&box.value.State, time.Now()), observer{notifier: n}

	ctx, cancel := context.WithCancel(ctx)
	var delivery sync.WaitGroup
	defer delivery.Wait()
	defer cancel()
	delivery.Go(func() { box.deliver(ctx, n.Log, n) })

	ticker := time.NewTicker(notify.CheckInterval)
	defer ticker.Stop()
	for {
		channels := n.channels()
		if len(channels) == 0 { // A later channel starts with the warnings of that time.
			return box.update(ctx, func(s *siteState) { *s = siteState{Format: stateFormat, Cluster: s.Cluster} })
		}
		// A leader without a quorum may not know it yet. It must not take the other peers for dead hosts.
		if observation := observer.observe(ctx, decider.Unsettled(time.Now())); n.hasQuorum(ctx) {
			err := box.update(ctx, func(s *siteState) {
				s.Outbox.KeepChannels(channels)
				s.Outbox.KeepRecipients(n.recipients())
				for _, message := range decider.Decide(observation) {
					s.Outbox.Add(message, channels)
				}
			})
			if errors.Is(err, records.ErrChanged) {
				return err
			}
			if err != nil && ctx.Err() == nil {
				n.Log.Warn("cannot store the state of the notifications; a failover may repeat messages", "err", err)
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		}
	}
}

func (n *notifier) hasQuorum(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	return n.Records.ReadIndex(ctx) == nil
}

// stateWriter returns a function that writes the state, unless someone else has done so since version.
func stateWriter(store records.Store, version records.Version) func(context.Context, json.RawMessage) error {
	return func(ctx context.Context, encoded json.RawMessage) error {
		ctx, cancel := context.WithTimeout(ctx, storeTimeout)
		defer cancel()
		if err := store.Write(ctx, map[string]any{stateKey: encoded}, version); err != nil {
			return err
		}
		written, err := store.Get(stateKey, nil)
		if err != nil {
			return err
		}
		version = written
		return nil
	}
}
