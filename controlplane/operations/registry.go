package operations

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/raftfsm"
)

const pollInterval = time.Second

// Source returns a feature's unfinished operations. Its result must be at least as recent as the local store.
type Source func(context.Context) ([]operation.Status, error)

// Raft is the part of raftfsm.Node that this package uses.
type Raft interface {
	ClusterID() uint64
	Members() []raftfsm.Member
	Status(ctx context.Context) raftfsm.Status
}

// Registry is one peer's access to the cluster's operations. It is safe for concurrent use once its fields are set. A nil
// Registry lists nothing and admits everything, so that a feature can be used without the others.
type Registry struct {
	Self    string // this peer's name
	Records records.Store
	Raft    Raft
	// Sources has no entry for a kind that is complete as soon as it is stored.
	Sources map[operation.Kind]Source
}

// List returns the unfinished operations of the given kinds. With an error, it returns those that it could read.
func (r *Registry) List(ctx context.Context, kinds ...operation.Kind) ([]operation.Status, error) {
	if r == nil {
		return nil, nil
	}
	found, errs := make([][]operation.Status, len(kinds)), make([]error, len(kinds))
	var reading sync.WaitGroup
	for i, kind := range kinds {
		if source := r.Sources[kind]; source != nil {
			reading.Go(func() {
				if found[i], errs[i] = source(ctx); errs[i] != nil {
					errs[i] = fmt.Errorf("check for %s: %w", kind.Rule().Title, errs[i])
				}
			})
		}
	}
	reading.Wait()
	return slices.Concat(found...), errors.Join(errs...)
}

// Status returns all unfinished operations. With an error, it returns those that it could read.
func (r *Registry) Status(ctx context.Context) ([]operation.Status, error) {
	var kinds []operation.Kind
	for _, rule := range operation.Table {
		kinds = append(kinds, rule.Kind)
	}
	return r.List(ctx, kinds...)
}

// Suspended reports whether operations of a kind must wait for another one, or whether that is unknown.
func (r *Registry) Suspended(ctx context.Context, kind operation.Kind) bool {
	others, err := r.List(ctx, kind.Rule().WaitsFor...)
	return err != nil || len(others) > 0
}

// UnlessSuspended wraps a leader task, so that a suspension stops it like a loss of the leadership, and its end starts it again.
func (r *Registry) UnlessSuspended(kind operation.Kind, task func(context.Context) error) func(context.Context) error {
	await := func(ctx context.Context, suspended bool) bool {
		delay.Until(ctx, pollInterval, func() bool { return ctx.Err() != nil || r.Suspended(ctx, kind) == suspended })
		return ctx.Err() == nil
	}
	return func(ctx context.Context) error {
		for await(ctx, false) {
			running, stop := context.WithCancel(ctx)
			go func() {
				defer stop()
				await(running, true)
			}()
			err := task(running)
			failed := running.Err() == nil
			stop()
			if failed {
				return err
			}
		}
		return nil
	}
}
