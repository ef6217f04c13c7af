package hollow

import (
	"context"
	"math/rand/v2"
	"time"
)

// after calls f after a delay, unless ctx has ended by then. Unlike a sleeping goroutine, it needs no stack.
func after(ctx context.Context, delay time.Duration, f func()) {
	time.AfterFunc(delay, func() {
		if ctx.Err() == nil {
			f()
		}
	})
}

// repeat calls f after a delay, and again after each delay that f returns.
func repeat(ctx context.Context, delay time.Duration, f func() time.Duration) {
	after(ctx, delay, func() { repeat(ctx, f(), f) })
}

// every calls f at an interval. The first call comes at a random time, so that the nodes do not act together.
func every(ctx context.Context, interval time.Duration, f func()) {
	repeat(ctx, rand.N(interval), func() time.Duration {
		began := time.Now()
		f()
		return interval - time.Since(began)
	})
}

// backoff returns the delay of client-go's reflector after a number of consecutive failures.
func backoff(failures int) time.Duration {
	d := min(400*time.Millisecond<<min(failures, 7), 30*time.Second)
	return d + rand.N(d)
}
