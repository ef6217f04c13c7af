package disks

import (
	"context"
	"errors"
	"sync"
	"time"
)

// jobWaitTimeout is how long a request waits for its job to finish.
const jobWaitTimeout = 5 * time.Second

// Jobs runs operations that may outlast the request that started them. A job continues in the background, and a retry
// of the request collects its result. The zero value is ready to use.
type Jobs struct {
	mu        sync.Mutex
	jobsByKey map[string]*job
}

type job struct {
	cancel context.CancelCauseFunc
	done   chan struct{}
	err    error
}

// Run starts f and returns its result, or Aborted if f is still running after jobWaitTimeout or when ctx is cancelled. action
// describes the job in that error, as a past participle such as "copied".
func (j *Jobs) Run(ctx context.Context, action, kind, name string, f func(context.Context) error) error {
	jobCtx, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	n := &job{cancel: cancel, done: make(chan struct{})}
	j.mu.Lock()
	if j.jobsByKey == nil {
		j.jobsByKey = map[string]*job{}
	}
	j.jobsByKey[kind+"/"+name] = n
	j.mu.Unlock()
	go func() {
		defer close(n.done)
		defer cancel(nil)
		n.err = f(jobCtx)
	}()
	select {
	case <-n.done:
		return j.Outcome(kind, name)
	case <-ctx.Done():
	case <-time.After(jobWaitTimeout):
	}
	return Errorf(Aborted, "%s is being %s: retry later", name, action)
}

// Outcome returns the error of a finished job and forgets the job. It returns nil for a running or unknown job.
func (j *Jobs) Outcome(kind, name string) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	n := j.jobsByKey[kind+"/"+name]
	if n == nil {
		return nil
	}
	select {
	case <-n.done:
		delete(j.jobsByKey, kind+"/"+name)
		return n.err
	default:
		return nil
	}
}

// End cancels a job and waits for it to return.
func (j *Jobs) End(kind, name string) {
	j.mu.Lock()
	n := j.jobsByKey[kind+"/"+name]
	delete(j.jobsByKey, kind+"/"+name)
	j.mu.Unlock()
	if n != nil {
		n.cancel(errors.New("cancelled by a delete request"))
		<-n.done
	}
}
