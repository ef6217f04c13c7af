package peer

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/features/replacement"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/records"
)

const (
	pollInterval = 2 * time.Second
	// maxRetryDelay bounds the delay, which doubles after each failed pass.
	maxRetryDelay = time.Minute
	// passTimeout limits a pass of the parts other than Ceph's, whose changes have their own limits.
	passTimeout = 5 * time.Minute
)

var errSuperseded = errors.New("the replacement has ended")

// task identifies the work on one part of one replacement.
type task struct {
	name, id string
	part     replacement.Part
}

// lead keeps one worker for each unfinished part, until ctx ends.
func (m *Manager) lead(ctx context.Context) error {
	if err := m.API.AwaitReady(ctx); err != nil {
		return err
	}
	var workers sync.WaitGroup
	defer workers.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	changed, running := m.Records.Changes(ctx, keyPrefix), map[task]context.CancelFunc{}
	for {
		all, err := m.listUnfinished()
		if err != nil {
			return err
		}
		wanted := map[task]bool{}
		for _, r := range all {
			for part := range r.Progress.Remaining {
				wanted[task{r.Name, r.ID, part}] = true
			}
		}
		for t, stop := range running {
			if !wanted[t] {
				stop()
				delete(running, t)
			}
		}
		for t := range wanted {
			if running[t] == nil {
				workCtx, stop := context.WithCancel(ctx)
				running[t] = stop
				workers.Go(func() { m.work(workCtx, t) })
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		}
	}
}

// work repeats the passes of a part until ctx ends.
func (m *Manager) work(ctx context.Context, t task) {
	for retryDelay := pollInterval; ctx.Err() == nil; {
		acted, err := m.runPass(ctx, t)
		switch {
		case err != nil && ctx.Err() == nil:
			m.Log.Warn("a step of a host's replacement has failed; retrying", "host", t.name, "part", t.part, "err", err)
			delay.Sleep(ctx, retryDelay)
			retryDelay = min(2*retryDelay, maxRetryDelay)
		case acted:
			retryDelay = pollInterval
			delay.Sleep(ctx, pollInterval/10)
		default:
			delay.Sleep(ctx, pollInterval)
		}
	}
}

// pass observes a part, and runs each step that is due right after the observation that it rests on.
type pass struct {
	*Manager
	record  record
	task    task
	cluster cluster

	remaining []replacement.Step
	acted     bool
	failure   error
}

func (m *Manager) runPass(ctx context.Context, t task) (acted bool, _ error) {
	if err := m.Records.ReadIndex(ctx); err != nil {
		return false, err
	}
	r, err := m.get(t.name)
	if err != nil || r.ID != t.id {
		return false, err
	}
	p := &pass{Manager: m, record: r, task: t}
	if p.cluster, err = m.cluster(); err != nil {
		return false, err
	}
	limited, cancel := context.WithTimeout(ctx, passTimeout)
	defer cancel()
	switch t.part {
	case replacement.HostPart:
		err = p.advanceHost(limited)
	case replacement.VolumePart:
		err = p.advanceVolumes(limited)
	case replacement.CephPart:
		err = p.advanceCeph(ctx)
	default:
		err = errors.New("this release does not know that part")
	}
	if err != nil {
		p.fail("checking the "+string(t.part), err)
	}
	if err := p.storeRemaining(ctx, p.remaining); err != nil {
		return false, err
	}
	return p.acted, p.failure
}

// run makes the change of a step, if it has one, and notes what remains.
func (p *pass) run(step replacement.Step, change func() error) {
	if step.Action != replacement.NoAction {
		p.Log.Info("replacing a lost host", "host", p.task.name, "step", step.Text)
		if err := change(); err != nil {
			p.fail(step.Text, err)
			return
		}
		p.acted = true
	}
	if !step.IsDone() {
		p.remaining = append(p.remaining, step)
	}
}

func (p *pass) fail(activity string, err error) {
	p.failure = errors.Join(p.failure, err)
	text := fmt.Sprintf("%s has failed, and is retried: %.1000s", activity, strings.ReplaceAll(err.Error(), "\n", " "))
	p.remaining = append(p.remaining, replacement.Step{State: operation.Stopped, Text: text})
}

// storeRemaining finishes the part if no step remains. A cancellation during the pass needs another pass.
func (p *pass) storeRemaining(ctx context.Context, steps []replacement.Step) error {
	return p.update(ctx, func(r *replacement.Replacement) {
		if len(steps) > 0 {
			r.Progress.Remaining[p.task.part] = steps
		} else if r.Progress.Cancelled == p.record.Progress.Cancelled {
			delete(r.Progress.Remaining, p.task.part)
		}
	})
}

// update edits the stored replacement while the part is unfinished. It writes nothing if the edit changes nothing.
func (p *pass) update(ctx context.Context, edit func(*replacement.Replacement)) error {
	return records.Retry(func() error {
		r, err := p.get(p.task.name)
		if err != nil {
			return err
		}
		if r.ID != p.task.id || r.Progress.Remaining[p.task.part] == nil {
			return errSuperseded
		}
		before, err := json.Marshal(r.Replacement)
		if err != nil {
			return err
		}
		edit(&r.Replacement)
		after, err := json.Marshal(r.Replacement)
		if err != nil || slices.Equal(before, after) {
			return err
		}
		return p.save(ctx, r)
	})
}
