package feature

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// List is the features of a noded process, in the order in which they start.
type List []Feature

// Routes returns the routes of all features.
func (l List) Routes() (routes []hostapi.Handler) {
	for _, f := range l {
		routes = append(routes, f.Routes...)
	}
	return routes
}

// Warnings returns the current warnings of all features.
func (l List) Warnings() (warnings []health.Warning) {
	for _, f := range l {
		if f.Warnings != nil {
			warnings = append(warnings, f.Warnings()...)
		}
	}
	return warnings
}

// Run opens all sockets, calls starting, and runs all tasks until ctx is cancelled or one of them returns. It then calls
// stopping and waits for the tasks. It returns nil after a cancellation or ErrRestart.
func (l List) Run(ctx context.Context, starting func(context.Context), stopping func()) error {
	var tasks []Task
	for _, f := range l {
		tasks = append(tasks, f.Tasks...)
		if f.Listen != nil {
			socket, err := f.Listen()
			if err != nil {
				return err
			}
			defer socket.Close()
		}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	starting(ctx)
	var wg sync.WaitGroup
	for _, task := range tasks {
		wg.Go(func() {
			err := task.Run(ctx)
			if ctx.Err() != nil {
				return
			}
			if err == nil {
				err = errors.New("exited unexpectedly")
			}
			cancel(fmt.Errorf("%s: %w", task.Name, err))
		})
	}
	<-ctx.Done()
	stopping()
	wg.Wait()
	if err := context.Cause(ctx); !errors.Is(err, context.Canceled) && !errors.Is(err, ErrRestart) {
		return err
	}
	return nil
}
