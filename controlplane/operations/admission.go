package operations

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/records"
)

const (
	// quorumTimeout is how long an operation that needs no quorum waits for one.
	quorumTimeout = 2 * time.Second
	// startTimeout limits the work under the admission lock. It is well below admissionExpiry.
	startTimeout           = 30 * time.Second
	admissionRetryInterval = 50 * time.Millisecond
)

// Check returns the error with which Admit would refuse an operation now. It writes nothing.
func (r *Registry) Check(ctx context.Context, kind operation.Kind) error {
	if r.exempt(ctx, kind) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	others, err := r.listCurrent(ctx, kind.Rule().RefusedBy()...)
	if conflict := operation.Conflict(kind, others); conflict != nil { // It counts even if the list is incomplete.
		return conflict
	}
	if err != nil && !kind.Rule().IgnoresUnreadable {
		return fmt.Errorf("read the other operations: %w: see `controld status`", err)
	}
	return nil
}

// listCurrent is like List, but first waits until the local store is up to date.
func (r *Registry) listCurrent(ctx context.Context, kinds ...operation.Kind) ([]operation.Status, error) {
	if err := r.Records.ReadIndex(ctx); err != nil {
		return nil, err
	}
	return r.List(ctx, kinds...)
}

// Admit calls start unless another operation conflicts. When start returns, the operation's Source must list it. No
// operation that can be refused is admitted on any peer in between.
func (r *Registry) Admit(ctx context.Context, kind operation.Kind, start func(context.Context) error) error {
	if r.exempt(ctx, kind) {
		return start(ctx)
	}
	if hostapi.IsDryRun(ctx) { // A dry run starts nothing, so it needs no lock.
		if err := r.Check(ctx, kind); err != nil {
			return err
		}
		return start(ctx)
	}
	own := r.newHolder(kind, r.Self, rand.Text())
	defer r.releaseAdmission(ctx, own) // A write that timed out may have taken the lock too.
	if err := r.lockAdmission(ctx, own); err != nil && (ctx.Err() != nil || !kind.Rule().WithoutQuorum) {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	if err := r.Check(ctx, kind); err != nil {
		return err
	}
	return start(ctx)
}

// exempt reports whether nothing can refuse an operation. Without a quorum, no other operation makes progress.
func (r *Registry) exempt(ctx context.Context, kind operation.Kind) bool {
	if r == nil || len(kind.Rule().RefusedBy()) == 0 {
		return true
	}
	attempt, cancel := context.WithTimeout(ctx, quorumTimeout)
	defer cancel()
	return kind.Rule().WithoutQuorum && r.Records.ReadIndex(attempt) != nil && ctx.Err() == nil
}

func (r *Registry) lockAdmission(ctx context.Context, own holder) error {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	if err := r.Records.ReadIndex(ctx); err != nil {
		return fmt.Errorf("read the other operations: %w: see `controld status`", err)
	}
	for {
		other, version := r.readLock(admissionKey)
		if !r.holds(ctx, admissionKey, other) {
			if err := r.Records.Write(ctx, map[string]any{admissionKey: own}, version); !errors.Is(err, records.ErrChanged) {
				return err
			}
		} else if delay.Sleep(ctx, admissionRetryInterval); ctx.Err() != nil {
			return fmt.Errorf("peer %s is starting %s: try again in a minute", other.Peer, other.Kind.Rule().Title)
		}
	}
}

func (r *Registry) releaseAdmission(ctx context.Context, own holder) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), storeTimeout)
	defer cancel()
	if current, version := r.readLock(admissionKey); current == own {
		_ = r.release(ctx, version) // After a failure, the lock expires.
	}
}
