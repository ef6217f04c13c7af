package node

import (
	"context"
	"sync"
)

// tasks has the work on volumes that outlasts a call, and that an unmount must end first. The zero value is ready to use.
type tasks struct {
	mu      sync.Mutex
	running map[taskKey]*task
}

// taskKey names a kind of work on the volume at a mount point.
type taskKey struct{ kind, target string }

type task struct {
	cancel context.CancelFunc
	done   chan struct{}
	err    error
}

// start runs f in the background until ctx ends, unless a task with that key is running. It returns the running task.
func (t *tasks) start(ctx context.Context, key taskKey, f func(context.Context) error) *task {
	t.mu.Lock()
	defer t.mu.Unlock()
	if running := t.running[key]; running != nil {
		return running
	}
	if t.running == nil {
		t.running = map[taskKey]*task{}
	}
	ctx, cancel := context.WithCancel(ctx)
	started := &task{cancel: cancel, done: make(chan struct{})}
	t.running[key] = started
	go func() {
		defer close(started.done)
		defer cancel()
		started.err = f(ctx)
		t.mu.Lock()
		defer t.mu.Unlock()
		delete(t.running, key)
	}()
	return started
}

// wait returns the task's error, or that of ctx.
func (t *task) wait(ctx context.Context) error {
	select {
	case <-t.done:
		return t.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// stop cancels a task if it is running, and waits until it or ctx has ended.
func (t *tasks) stop(ctx context.Context, key taskKey) {
	t.mu.Lock()
	running := t.running[key]
	t.mu.Unlock()
	if running != nil {
		running.cancel()
		_ = running.wait(ctx) // The task's result no longer matters.
	}
}
