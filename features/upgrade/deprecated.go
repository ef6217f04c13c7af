package upgrade

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/features/upgrade/upkeep"
	"github.com/tripod-cluster/tripod/internal/records"
)

// Keeper is the former name of Coordinator.
//
// Deprecated: Use [Coordinator].
type Keeper = Coordinator

// Look is the former name of Preflight.
//
// Deprecated: Use [Preflight].
const Look = Preflight

// Seen is the former name of Observation.
//
// Deprecated: Use [Observation].
type Seen = Observation

// Sent is the former name of CompactProgress.
//
// Deprecated: Use [CompactProgress].
type Sent = CompactProgress

// Tell is the former name of StoreReport.
//
// Deprecated: Use [Coordinator.StoreReport].
func (k *Coordinator) Tell(ctx context.Context, h Host, r upkeep.Report) error {
	return k.StoreReport(ctx, h, r)
}

// Emptied is the former name of DrainedNode.
//
// Deprecated: Use [Plan.DrainedNode].
func (p Plan) Emptied() string { return p.DrainedNode() }

// SitePower is the state of `controld poweroff`.
//
// Deprecated: Coordinator.Operations reports a power-off.
type SitePower interface {
	// Paused reports whether a power-off or power-on of the site keeps Lead from running.
	Paused() bool
}

// HardeningBlockers returns the reasons why the security settings must not change now.
//
// Deprecated: Use [Coordinator.OutdatedHosts] and [Coordinator.Unfinished].
func (k *Coordinator) HardeningBlockers(ctx context.Context, ownVersion string) (blockers []string, plan records.Version, err error) {
	return k.blockers(ctx, operation.Hardening, ownVersion)
}

// CheckFencingSupport returns the first reason why fencing must not be enabled now.
//
// Deprecated: Use [Coordinator.OutdatedHosts] and [Coordinator.Unfinished].
func (k *Coordinator) CheckFencingSupport(ctx context.Context, ownVersion string) (records.Version, error) {
	blockers, plan, err := k.blockers(ctx, operation.EnableFencing, ownVersion)
	if len(blockers) > 0 {
		err = errors.New(blockers[0])
	}
	return plan, err
}

func (k *Coordinator) blockers(ctx context.Context, kind operation.Kind, ownVersion string) ([]string, records.Version, error) {
	blockers, plan, err := k.OutdatedHosts(ctx, kind, ownVersion)
	open, openErr := k.Unfinished(ctx)
	if conflict := operation.Conflict(kind, open); conflict != nil {
		blockers = slices.Insert(blockers, 0, conflict.Error())
	}
	return blockers, plan, cmp.Or(err, openErr)
}
