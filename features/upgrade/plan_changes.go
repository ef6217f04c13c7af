package upgrade

import "context"

// PlanChanges returns a channel that signals whenever the result of Plan may have changed, until ctx ends.
func (k *Coordinator) PlanChanges(ctx context.Context) <-chan struct{} {
	return k.Records.Changes(ctx, planKey)
}
