// Package listen adds event handlers to shared informers without blocking a shutdown.
package listen

import (
	"context"

	"k8s.io/client-go/tools/cache"
)

// Add is informer.AddEventHandler, but returns ctx's error as soon as ctx ends. An informer
// blocks that call while it processes its first list, which takes a long time in a large
// cluster. A handler that is added after Add has returned is removed again.
func Add(ctx context.Context, informer cache.SharedInformer, h cache.ResourceEventHandler) (cache.ResourceEventHandlerRegistration, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	type result struct {
		registration cache.ResourceEventHandlerRegistration
		err          error
	}
	added := make(chan result)
	go func() {
		r, err := informer.AddEventHandler(h)
		select {
		case added <- result{r, err}:
		case <-ctx.Done():
			if err == nil {
				_ = informer.RemoveEventHandler(r) // fails only for a registration of another informer
			}
		}
	}()
	select {
	case r := <-added:
		return r.registration, r.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}
