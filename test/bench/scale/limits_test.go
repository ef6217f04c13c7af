//go:build system

package scale

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// guardMachine aborts a side before the machine runs out of memory or disk space.
func guardMachine(ctx context.Context, abort context.CancelCauseFunc) {
	for sleep(ctx, 250*time.Millisecond) == nil {
		if reserve := memoryGiB("MemTotal") / 16; memoryGiB("MemAvailable") < reserve {
			abort(fmt.Errorf("the machine has less than %.1f GiB of memory left", reserve))
		}
		var disk syscall.Statfs_t
		if syscall.Statfs(os.TempDir(), &disk) == nil && disk.Bavail*uint64(disk.Bsize) < 2<<30 {
			abort(errors.New("the temporary directory has less than 2 GiB of disk space left"))
		}
	}
}

// memoryGiB returns a field of /proc/meminfo, or 0 if it is unknown.
func memoryGiB(name string) float64 {
	info, _ := os.ReadFile("/proc/meminfo")
	_, value, _ := strings.Cut(string(info), name+":")
	var kib float64
	_, _ = fmt.Sscan(value, &kib)
	return kib / (1 << 20)
}

// withStallTimeout cancels f when the cluster has made no progress for the stall timeout.
func (c *cluster) withStallTimeout(f func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(c.ctx)
	defer cancel(nil)
	go func() {
		last, since := int64(0), time.Now()
		for sleep(ctx, c.stallTimeout/50) == nil {
			if now := c.progress.Load() + c.nodes.Progress.Load(); now != last {
				last, since = now, time.Now()
			} else if time.Since(since) > c.stallTimeout {
				cancel(fmt.Errorf("no progress for %s", c.stallTimeout))
			}
		}
	}()
	err := f(ctx)
	if err != nil && ctx.Err() != nil {
		return fmt.Errorf("%w: %w", context.Cause(ctx), err)
	}
	return err
}

// withTimeLimit ends f even if it is still making slow progress.
func withTimeLimit(ctx context.Context, limit time.Duration, f func(context.Context) error) error {
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err := f(limited)
	if err != nil && limited.Err() != nil && ctx.Err() == nil {
		return fmt.Errorf("not finished after %s: %w", limit, err)
	}
	return err
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err()
}

// retry repeats f until it succeeds or ctx ends. It pauses for 3% of the time that has passed, which bounds both the
// load and the error of a measured duration.
func retry(ctx context.Context, f func(context.Context) error) error {
	var last error
	for began := time.Now(); ; {
		err := f(ctx)
		if err == nil || apierrors.IsInvalid(err) {
			return err
		}
		if ctx.Err() == nil || last == nil {
			last = err
		}
		if sleep(ctx, min(max(10*time.Millisecond, time.Since(began)/32), time.Second)) != nil {
			return last
		}
	}
}

// awaitCount waits until count returns want. Coming closer than before counts as progress.
func (c *cluster) awaitCount(ctx context.Context, what string, count func() int64, want int) error {
	closest := 0
	return retry(ctx, func(context.Context) error {
		got := int(count())
		if distance := max(got-want, want-got); closest == 0 || distance < closest {
			closest = distance
			c.progress.Add(1)
		}
		if got != want {
			return fmt.Errorf("got %d %s, want %d", got, what, want)
		}
		return nil
	})
}

// create retries until the object exists.
func create[T any](ctx context.Context, call func(context.Context, T, metav1.CreateOptions) (T, error), object T) error {
	return retry(ctx, func(ctx context.Context) error {
		if _, err := call(ctx, object, metav1.CreateOptions{}); !apierrors.IsAlreadyExists(err) {
			return err
		}
		return nil
	})
}

// inParallel calls f for 0 to n-1. Each call that returns counts as progress.
func (c *cluster) inParallel(ctx context.Context, workers, n int, f func(context.Context, int) error) error {
	group, groupCtx := errgroup.WithContext(ctx)
	group.SetLimit(workers)
	for i := 0; i < n && groupCtx.Err() == nil; i++ {
		group.Go(func() error {
			defer c.progress.Add(1)
			return f(groupCtx, i)
		})
	}
	return cmp.Or(group.Wait(), ctx.Err())
}

// sequence runs steps until one fails.
func sequence(ctx context.Context, steps ...func(context.Context) error) error {
	for _, step := range steps {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}
