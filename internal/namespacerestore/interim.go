package namespacerestore

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"k8s.io/client-go/util/retry"
)

// An interimWrite gives a restricting object other content for some phases, so that the saved objects can pass it.
type interimWrite struct {
	phase   phase
	content *object
}

// interimSteps returns the interim writes of a phase as steps. They are not part of the plan's output.
func (p *Plan) interimSteps(current phase) (steps []*Step) {
	for _, s := range p.Steps {
		for _, write := range s.interim {
			if write.phase == current && s.writes() {
				steps = append(steps, &Step{
					Ref: s.Ref, Action: s.Action, parent: s, live: s.live, saved: write.content, toCreate: forCreation(write.content),
				})
			}
		}
	}
	return steps
}

// endInterimStates gives raised quotas and a lowered Pod Security level their saved values after a restore has stopped early.
func (c *Cluster) endInterimStates(ctx context.Context, plan *Plan) error {
	var errs []error
	for _, s := range plan.Steps {
		if !s.interimHasBegun {
			continue
		}
		err := retry.OnError(metadataBackoff, isTemporary, func() error {
			live, err := c.lookUp(ctx, s.saved)
			if err != nil || live == nil || !s.isInterimState(live) {
				return err
			}
			return c.write(ctx, s)
		})
		if err != nil {
			errs = append(errs, fmt.Errorf("%q may still allow more than the snapshot does: %w: run the command again", s.Ref, err))
		}
	}
	return errors.Join(errs...)
}

// isInterimState reports whether an object has content that the restore has given it, and that the step replaces.
func (s *Step) isInterimState(live *object) bool {
	if s.Kind == kindService {
		return s.Action == Create && isUnfinished(live) && isIncompleteService(s.saved, live)
	}
	if s.parent != nil {
		s = s.parent
	}
	has := func(content *object) bool { return len(changedFields(forUpdate(content, live), live)) == 0 }
	return len(s.interim) > 0 && (has(s.saved) || slices.ContainsFunc(s.interim, func(w interimWrite) bool { return has(w.content) }))
}

// mayBeInterimState reports whether an interrupted restore may have left an object with other content than the saved one.
func mayBeInterimState(live *object) bool {
	return isUnfinished(live) && slices.Contains([]string{kindNamespace, kindQuota, kindService}, refOf(live).Kind)
}
