package hostclient

import (
	"cmp"
	"context"
	"sync"
	"time"
)

// Limits bounds a FanOut.
type Limits struct {
	// Concurrency is the number of calls in progress at once. The default is 64.
	Concurrency int
	// Timeout applies to each call. The default is 10 seconds.
	Timeout time.Duration
}

// Result is the outcome of the call for one host.
type Result[T any] struct {
	Host  Host
	Value T
	Err   error
}

// FanOut runs call for every host, and returns the results in the order of hosts. A failure does not stop the other
// calls. Once ctx has ended, the remaining hosts get its error without being called.
func FanOut[T any](ctx context.Context, hosts []Host, limits Limits, call func(context.Context, Host) (T, error)) []Result[T] {
	results := make([]Result[T], len(hosts))
	slots := make(chan struct{}, cmp.Or(limits.Concurrency, 64))
	var wg sync.WaitGroup
	for i, host := range hosts {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			ctx, cancel := context.WithTimeout(ctx, cmp.Or(limits.Timeout, 10*time.Second))
			defer cancel()
			results[i] = Result[T]{Host: host, Err: ctx.Err()}
			if results[i].Err == nil {
				results[i].Value, results[i].Err = call(ctx, host)
			}
		})
	}
	wg.Wait()
	return results
}
