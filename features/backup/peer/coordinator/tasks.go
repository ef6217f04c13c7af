package coordinator

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/internal/host/delay"
)

var errCancelled = errors.New("the operator cancelled it")

// task is a backup, a verification or a deletion.
type task struct {
	title  string
	ctx    context.Context
	cancel context.CancelCauseFunc
	done   chan struct{}
	err    error // It is set before done is closed.
}

func (t *task) finish(err error) {
	t.err = err
	t.cancel(nil)
	close(t.done)
}

func (t *task) wait(ctx context.Context) error {
	select {
	case <-t.done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// taskSlot admits one task at a time, and ends it with the leadership term.
type taskSlot struct {
	mu   sync.Mutex
	term context.Context // nil unless this peer leads
	last *task
}

// open admits tasks until the returned function is called, which stops the running task and waits for it.
func (s *taskSlot) open(term context.Context) (closeSlot func()) {
	term, cancel := context.WithCancel(term)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.term = term
	return func() {
		cancel()
		s.mu.Lock()
		t := s.last
		s.term = nil
		s.mu.Unlock()
		if t != nil {
			<-t.done
		}
	}
}

func (s *taskSlot) running() *task {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.runningLocked()
}

func (s *taskSlot) runningLocked() *task {
	if s.last == nil {
		return nil
	}
	select {
	case <-s.last.done:
		return nil
	default:
		return s.last
	}
}

// ifIdle calls f unless a task runs. No task starts meanwhile.
func (s *taskSlot) ifIdle(f func() error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.runningLocked() != nil {
		return nil
	}
	return f()
}

var errNotLeading = errors.New("the leader is not ready for backups: see `controld status`, and try again")

// acquire returns a task that the caller must finish. It waits briefly for a new leader to start its tasks, and for a
// task that has just stored its result or lost its destination.
func (s *taskSlot) acquire(ctx context.Context, title string) (*task, error) {
	for started := time.Now(); ; {
		t, err := s.tryAcquire(title)
		limit := time.Second
		if running := s.running(); errors.Is(err, errNotLeading) || running != nil && errors.Is(context.Cause(running.ctx), errDestinationChanged) {
			limit = 15 * time.Second
		}
		if err == nil || time.Since(started) > limit || !delay.Sleep(ctx, 50*time.Millisecond) {
			return t, err
		}
	}
}

func (s *taskSlot) tryAcquire(title string) (*task, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.term == nil {
		return nil, errNotLeading
	}
	if t := s.runningLocked(); t != nil {
		return nil, fmt.Errorf("%s is under way: try again when it has finished (see `controld backup status`), or cancel it with `controld backup cancel`", t.title)
	}
	s.last = &task{title: title, done: make(chan struct{})}
	s.last.ctx, s.last.cancel = context.WithCancelCause(s.term)
	return s.last, nil
}

// explain replaces the error of a stopped task with the reason for which it was stopped.
func (t *task) explain(err error) error {
	switch {
	case err == nil || t.ctx.Err() == nil:
		return err
	case errors.Is(context.Cause(t.ctx), errCancelled):
		return errCancelled
	case errors.Is(context.Cause(t.ctx), errDestinationChanged):
		return errDestinationChanged
	}
	return errInterrupted
}
