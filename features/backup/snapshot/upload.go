package snapshot

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/tripod-cluster/tripod/api/snapshotapi"
)

const (
	// maxUploadAttempts is how often an upload is attempted before waiting for the next snapshot. The delay between
	// attempts starts at initialBackoff and doubles.
	maxUploadAttempts = 5
	initialBackoff    = time.Minute
	// stallTimeout is how long a transfer may make no progress. Its total duration depends on the link and is not
	// limited.
	stallTimeout = 5 * time.Minute
)

// errNotLeader cancels a transfer when this peer loses the leadership. The new leader uploads its own snapshots.
var errNotLeader = errors.New("another peer is now the leader")

// enqueueUpload queues a snapshot for every destination, replacing any snapshot that is still queued.
func (s *Schedule) enqueueUpload(f snapshotapi.File) {
	for _, d := range s.cfg.Destinations {
		next := s.places[d.Name()].next
		select {
		case <-next:
		default:
		}
		next <- f // This never blocks, because there is no other sender.
	}
}

// uploadLoop uploads queued snapshots to a destination until ctx ends.
func (s *Schedule) uploadLoop(ctx context.Context, d Destination) {
	next := s.places[d.Name()].next
	for {
		select {
		case <-ctx.Done():
			return
		case f := <-next:
			s.uploadWithRetry(ctx, d, f)
		}
	}
}

// uploadWithRetry uploads a snapshot and retries with exponential backoff. A retry uses a newer snapshot if one is
// queued.
func (s *Schedule) uploadWithRetry(ctx context.Context, d Destination, f snapshotapi.File) {
	pause := initialBackoff
	for try := 1; ; try++ {
		err := s.upload(ctx, d, f)
		if err == nil || ctx.Err() != nil || errors.Is(err, errNotLeader) {
			return
		}
		s.cfg.Log.Error("a snapshot could not be copied", "place", d.Name(), "name", f.Name, "try", try, "of", maxUploadAttempts, "error", err)
		if try == maxUploadAttempts {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
		pause *= 2
		select {
		case f = <-s.places[d.Name()].next:
		default:
		}
		if !s.cfg.Uploads() {
			return
		}
	}
}

// upload copies a snapshot to a destination and prunes old snapshots there. It returns only errors of the copy.
func (s *Schedule) upload(ctx context.Context, d Destination, f snapshotapi.File) error {
	began := time.Now()
	cluster := s.cluster()
	// Remove interrupted uploads first, because they may be filling the destination's disk.
	if err := s.withWatchdog(ctx, func(ctx context.Context, _ func()) error { return d.Sweep(ctx, cluster, time.Time{}) }); err != nil {
		s.cfg.Log.Warn("cannot remove interrupted uploads", "place", d.Name(), "error", err)
	}
	err := s.withWatchdog(ctx, func(ctx context.Context, progress func()) error {
		return d.Put(ctx, filepath.Join(s.cfg.Dir, f.Name), progress)
	})
	if errors.Is(err, errNotLeader) {
		return err
	}
	if err != nil {
		s.failed(d.Name(), err)
		return err
	}
	s.stored(d.Name(), f, time.Since(began))
	err = s.withWatchdog(ctx, func(ctx context.Context, _ func()) error {
		left, err := pruneAt(ctx, d, s.owners, cluster, s.cfg.Keep, f.Name)
		s.mu.Lock()
		s.places[d.Name()].left = left
		s.mu.Unlock()
		return err
	})
	if err != nil && !errors.Is(err, errNotLeader) {
		s.failed(d.Name(), err)
		s.cfg.Log.Error("old copies of snapshots could not be deleted", "place", d.Name(), "error", err)
	}
	return nil
}

// withWatchdog runs f and cancels its context if it reports no progress for stallTimeout, or if this peer loses the
// leadership.
func (s *Schedule) withWatchdog(ctx context.Context, f func(ctx context.Context, progress func()) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	progressed := make(chan struct{}, 1)
	go func() {
		t := time.NewTicker(lookEvery)
		defer t.Stop()
		last := time.Now()
		for {
			select {
			case <-ctx.Done():
				return
			case <-progressed:
				last = time.Now()
			case <-t.C:
				switch {
				case !s.cfg.Uploads():
					cancel(errNotLeader)
				case time.Since(last) > stallTimeout:
					cancel(fmt.Errorf("no progress for %s", stallTimeout))
				}
			}
		}
	}()
	err := f(ctx, func() {
		select {
		case progressed <- struct{}{}:
		default:
		}
	})
	if cause := context.Cause(ctx); err != nil && cause != nil && !errors.Is(err, cause) {
		err = fmt.Errorf("%w: %w", cause, err)
	}
	return err
}
