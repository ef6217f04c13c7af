package action

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/driver"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/history"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/schedule"
)

// Run carries out the steps, and returns when all have been healed. It stops at the first step that fails, or when
// ctx ends, and then leaves the faults in place for inspection.
func (r *Runner) Run(ctx context.Context, s schedule.Schedule) error {
	return dispatchSteps(ctx, s, r.runStep)
}

// dispatchSteps starts the steps in order. A step starts at its time, or later if it conflicts with one that is overdue.
func dispatchSteps(ctx context.Context, s schedule.Schedule, run func(context.Context, schedule.Step) error) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	active, ended := map[int]schedule.Step{}, make(chan int, len(s.Steps))
	var previous time.Duration
	for i, step := range s.Steps {
		// A delay shifts all later steps, so that they keep their distances and overlaps.
		driver.Wait(ctx, step.Start-previous)
		previous = step.Start
		for len(ended) > 0 || schedule.Conflict(s.Topology, slices.Collect(maps.Values(active)), step) != nil {
			delete(active, <-ended)
		}
		if ctx.Err() != nil {
			break
		}
		active[i] = step
		go func() {
			if err := run(ctx, step); err != nil {
				fail(fmt.Errorf("step %d (%s) failed: %w", i+1, step, err))
			}
			ended <- i
		}()
	}
	for len(active) > 0 {
		delete(active, <-ended)
	}
	return context.Cause(ctx)
}

func (r *Runner) runStep(ctx context.Context, step schedule.Step) error {
	return r.runStepWith(ctx, step, handlersByKind[step.Action])
}

func (r *Runner) runStepWith(ctx context.Context, step schedule.Step, action actionHandler) error {
	record := history.Step{Interval: history.Interval{Began: time.Now()}, Description: step.String()}
	kind, _ := schedule.KindByName(step.Action)
	record.Disruptive = kind.IsFault || kind.Disruptive
	if kind.IsFault || kind.StopsHost {
		record.ImpairedHosts = r.targetHosts(step)
	}
	if kind.StopsSite {
		record.ImpairedHosts = r.driver.AllHosts()
	}
	if kind.ExpiresLease {
		record.SilencedHosts = r.targetHosts(step)
	}
	if step.DisturbsPods() {
		record.DisturbedHosts = slices.Concat(record.ImpairedHosts, record.SilencedHosts)
	}
	record.ChangedWorkloads = step.ChangedWorkloads()
	var index int
	r.recorder.WithHistory(func(h *history.History) { index, h.Steps = len(h.Steps), append(h.Steps, record) })
	driver.Logf("start %s", step)

	if !kind.IsFault {
		ctx = driver.WithDisturbanceCheck(ctx, func(began time.Time) (found bool) {
			r.recorder.WithHistory(func(h *history.History) { found = disruptedByOtherStep(h.Steps, index, history.Since(began)) })
			return found
		})
	}
	err := action.start(r, ctx, step)
	if err == nil && !driver.Wait(ctx, step.Duration-time.Since(record.Began)) {
		err = ctx.Err()
	}
	if err == nil && action.heal != nil {
		err = action.heal(r, ctx, step)
	}
	if errors.Is(ctx.Err(), context.Canceled) {
		return ctx.Err() // The step stays open in the history.
	}
	r.recorder.WithHistory(func(h *history.History) { h.Steps[index].Ended, h.Steps[index].Failed = time.Now(), err != nil })
	driver.Logf("end   %s", step)
	return err
}

// recoveryMargin is how long after its end a step may still make commands fail.
const recoveryMargin = 2 * time.Minute

// disruptedByOtherStep reports whether another step than the one at index own may have made an attempt fail.
func disruptedByOtherStep(steps []history.Step, own int, attempt history.Interval) bool {
	for i, step := range steps {
		if i != own && step.Disruptive && step.Overlaps(attempt.Began.Add(-recoveryMargin), attempt.Ended) {
			return true
		}
	}
	return false
}
