package leader

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/feature"
)

const (
	initialBackoff = time.Second
	maxBackoff     = time.Minute
)

// Task is a job that runs on the leader until its context is cancelled. If it fails or panics, it is restarted with
// exponential backoff.
type Task struct {
	name string
	// run runs until ctx is cancelled. It calls ready once it is healthy.
	run func(ctx context.Context, ready func()) error
	// unused is feature.LeaderTask.Unused.
	unused func() bool

	running atomic.Bool

	mu       sync.Mutex
	healthy  bool
	restarts int
	lastErr  error
}

// NewTask returns a task for one leadership term. run must call ready once it is healthy.
func NewTask(name string, run func(ctx context.Context, ready func()) error) *Task {
	return &Task{name: name, run: run}
}

var errPanic = errors.New("panic")

func (t *Task) supervise(ctx context.Context, log *slog.Logger) {
	pause := initialBackoff
	for {
		started := time.Now()
		err := t.runOnce(ctx)
		t.mu.Lock()
		t.healthy = false
		if ctx.Err() != nil {
			t.mu.Unlock()
			return
		}
		if err == nil {
			err = errors.New("exited unexpectedly")
		}
		t.restarts++
		t.lastErr = err
		t.mu.Unlock()
		if time.Since(started) > maxBackoff {
			pause = initialBackoff
		}
		log.Error("a leader task failed and will be restarted; the other tasks keep running", "task", t.name, "error", err, "pause", pause)
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
		pause = min(2*pause, maxBackoff)
	}
}

func (t *Task) runOnce(ctx context.Context) (err error) {
	t.running.Store(true)
	defer t.running.Store(false)
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("%w: %v\n%s", errPanic, r, debug.Stack())
		}
	}()
	return t.run(ctx, func() {
		t.mu.Lock()
		t.healthy = true
		t.mu.Unlock()
	})
}

func (t *Task) status() peer.DutyStatus {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := peer.DutyStatus{Name: t.name, Healthy: t.healthy, Restarts: t.restarts}
	if t.lastErr != nil {
		s.LastError = t.lastErr.Error()
	}
	if !t.healthy {
		s.Message = "not running"
	}
	return s
}

// superviseTasks supervises every task until ctx is cancelled, and returns when all have ended.
func superviseTasks(ctx context.Context, log *slog.Logger, tasks []*Task) {
	var wg sync.WaitGroup
	for _, t := range tasks {
		wg.Go(func() { t.supervise(ctx, log) })
	}
	wg.Wait()
}

// runningTasks returns the names of the tasks that have not returned.
func runningTasks(tasks []*Task) (names []string) {
	for _, t := range tasks {
		if t.running.Load() {
			names = append(names, t.name)
		}
	}
	return names
}

// NewTasks returns the features' tasks for one leadership term.
func NewTasks(features feature.List) (tasks []*Task) {
	for _, f := range features {
		for _, t := range f.LeaderTasks {
			tasks = append(tasks, &Task{name: t.Name, run: t.Run, unused: t.Unused})
		}
	}
	return tasks
}
