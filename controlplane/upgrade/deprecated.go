package upgrade

import (
	"context"

	"github.com/tripod-cluster/tripod/upkeep"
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
