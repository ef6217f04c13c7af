package objects

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
)

const (
	// conversionConcurrency is how many custom resources one request decodes at a time, as in upstream's storage. Each
	// may wait for a conversion webhook.
	conversionConcurrency = 10
	// versionsPerTask is how many neighbouring versions a worker takes at a time, if they need only the CPU.
	versionsPerTask = 64
	// prefetchWindow is how many versions a request decodes ahead of the one that it needs.
	prefetchWindow = 256
)

// forEachInParallel calls f for 0 to n-1, and stops at the first error. A panic of f is returned as an error, because no
// request handler could recover from it in another goroutine.
func (r *Resource) forEachInParallel(ctx context.Context, n int, f func(i int) error) error {
	workers, step := runtime.GOMAXPROCS(0), versionsPerTask
	if r.isCustom() {
		workers, step = conversionConcurrency, 1
	}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var taken atomic.Int64
	work := func() {
		defer func() {
			if p := recover(); p != nil {
				fail(fmt.Errorf("%w: %v", errPanicked, p))
			}
		}()
		for ctx.Err() == nil {
			end := int(taken.Add(int64(step)))
			for i := end - step; i < min(end, n); i++ {
				if err := f(i); err != nil {
					fail(err)
					return
				}
			}
			if end >= n {
				return
			}
		}
	}
	var wg sync.WaitGroup
	for range min(workers-1, (n-1)/step) {
		wg.Go(work)
	}
	work()
	wg.Wait()
	return context.Cause(ctx)
}

// prefetchAttributes computes the missing attributes of versions in parallel. It reports no error: the caller gets that
// when it reaches the version, after it has handled the earlier ones.
func (r *Resource) prefetchAttributes(ctx context.Context, versions []*version) {
	var missing []*version
	for _, v := range versions {
		if v.attributes.Load() == nil && !v.unreadable.Load() {
			missing = append(missing, v)
		}
	}
	if len(missing) > 1 {
		_ = r.forEachInParallel(ctx, len(missing), func(i int) error {
			_, err := r.attributes(missing[i])
			return err
		})
	}
}

// prefetchChanges decodes in parallel the custom resources that the watch may send for changes. Like
// prefetchAttributes, it reports no error.
func (w *watcher) prefetchChanges(changes []*change) {
	if !w.r.isCustom() || len(changes) < 2 {
		return
	}
	_ = w.r.forEachInParallel(w.ctx, len(changes), func(i int) error {
		_, v, err := w.eventFor(changes[i])
		if v != nil && w.r.readStoredCustom(v) == nil {
			_, err = w.r.decodedRepresentation(v)
		}
		return err
	})
}
