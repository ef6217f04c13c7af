package restore

import (
	"context"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	parallelRequests = 16
	progressInterval = 5 * time.Second
)

// inParallel calls do for each item, and stops at the first error. While it lasts, it writes a line of progress about
// the activity at intervals.
func inParallel[T any](ctx context.Context, c *Cluster, activity string, all []T, do func(context.Context, T) error) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallelRequests)
	var mu sync.Mutex
	done, lastLine := 0, time.Now()
	for _, item := range all {
		group.Go(func() error {
			if err := ctx.Err(); err != nil {
				return err
			}
			if err := do(ctx, item); err != nil {
				return err
			}
			mu.Lock()
			defer mu.Unlock()
			if done++; time.Since(lastLine) >= progressInterval {
				lastLine = time.Now()
				c.showProgress("%s: %d of %d objects", activity, done, len(all))
			}
			return nil
		})
	}
	return group.Wait()
}

func (c *Cluster) showProgress(format string, args ...any) {
	if c.ShowProgress != nil {
		c.ShowProgress(fmt.Sprintf(format, args...))
	}
}
