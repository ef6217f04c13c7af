package storage

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

// Run probes for a leader and, when interval is positive, compacts away the
// history that is older than one to two intervals (Kubernetes' default is five
// minutes). It returns when ctx ends. Every peer runs it on its own: upstream's
// agreement on who compacts lets history grow for good where no peer lives for
// long.
func (b *Backend) Run(ctx context.Context, interval time.Duration) {
	if interval > 0 {
		done := make(chan struct{})
		go func() {
			defer close(done)
			b.compactLoop(ctx, interval)
		}()
		defer func() { <-done }()
	}
	b.leader.run(ctx)
}

func (b *Backend) compactLoop(ctx context.Context, interval time.Duration) {
	client, stop := b.Client()
	defer stop()
	next := time.NewTimer(interval)
	defer next.Stop()
	old := b.store.Revision() // as of an interval ago
	for {
		select {
		case <-ctx.Done():
			return
		case <-next.C:
		}
		now := b.store.Revision()
		if old > b.store.CompactRevision() {
			_, err := client.Compact(ctx, old)
			if err != nil && !errors.Is(err, rpctypes.ErrCompacted) { // another peer went further
				retry := interval / 10
				if ctx.Err() == nil {
					slog.Warn("compaction of the store failed, will try again", "revision", old, "in", retry, "err", err)
				}
				next.Reset(retry)
				continue
			}
			slog.Debug("store compacted", "revision", old)
		}
		old = now
		next.Reset(interval)
	}
}
