package snapshot

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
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

// enqueueUpload queues a snapshot for every destination.
func (s *Schedule) enqueueUpload(f snapshotapi.File) {
	for _, p := range s.currentSettings().remotes {
		p.enqueue(f)
	}
}

// enqueueNewest queues the newest scheduled snapshot for a new destination, so that a wrong setting shows at once.
func (s *Schedule) enqueueNewest(p *placed) {
	all, _ := s.dir.list()                        // The status reports the error.
	if !isInStateDir(s.cfg.Dir, s.cfg.StateDir) { // The plain snapshots of an earlier release are not authenticated.
		all = slices.DeleteFunc(all, isPlain)
	}
	if own := s.scheduled(all); len(own) > 0 && s.cfg.Uploads() {
		p.enqueue(slices.MinFunc(own, latestFirst))
	}
}

// scheduled returns the snapshots that this cluster's schedule has taken.
func (s *Schedule) scheduled(all []snapshotapi.File) []snapshotapi.File {
	return slices.DeleteFunc(filterByCluster(s.cluster(), all), func(f snapshotapi.File) bool { return f.Kind != snapshotapi.Auto })
}

// enqueue replaces the snapshot that is queued.
func (p *placed) enqueue(f snapshotapi.File) {
	select {
	case <-p.next:
	default:
	}
	p.next <- f // This never blocks, because there is no other sender.
}

// uploadLoop uploads queued snapshots to a destination until it is retired or ctx ends.
func (s *Schedule) uploadLoop(ctx context.Context, p *placed) {
	ctx, cancel := p.whileConfigured(ctx)
	defer cancel()
	for {
		select {
		case <-ctx.Done():
			return
		case f := <-p.next:
			s.uploadWithRetry(ctx, p, f)
		}
	}
}

// uploadWithRetry uploads a snapshot and retries with exponential backoff. A retry uses a newer snapshot if one is
// queued.
func (s *Schedule) uploadWithRetry(ctx context.Context, p *placed, f snapshotapi.File) {
	pause := initialBackoff
	for try := 1; ; try++ {
		err := s.upload(ctx, p, f)
		if err == nil || ctx.Err() != nil || errors.Is(err, errNotLeader) {
			return
		}
		s.cfg.Log.Error("a snapshot could not be copied", "place", p.Place, "name", f.Name, "try", try, "of", maxUploadAttempts, "error", err)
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
		case f = <-p.next:
		default:
		}
		if !s.cfg.Uploads() {
			return
		}
	}
}

// upload copies a snapshot to a destination and prunes old snapshots there. It returns only errors of the copy.
func (s *Schedule) upload(ctx context.Context, p *placed, f snapshotapi.File) error {
	d, began := p.destination, time.Now()
	cluster := s.cluster()
	// Remove interrupted uploads first, because they may be filling the destination's disk.
	if err := s.withWatchdog(ctx, func(ctx context.Context, _ func()) error { return d.Sweep(ctx, cluster, time.Time{}) }); err != nil {
		s.cfg.Log.Warn("cannot remove interrupted uploads", "place", p.Place, "error", err)
	}
	err := s.withWatchdog(ctx, func(ctx context.Context, progress func()) error {
		content, err := Encrypted(filepath.Join(s.cfg.Dir, f.Name), s.cfg.StateDir)
		if err != nil {
			return err
		}
		defer content.Close()
		f.Name, f.Bytes = encryptedName(f.Name), content.Size
		return d.Put(ctx, f.Name, content, content.Size, progress)
	})
	if errors.Is(err, errNotLeader) {
		return err
	}
	if err != nil {
		s.failed(p, err)
		return err
	}
	s.stored(p, f, time.Since(began))
	settings := s.currentSettings()
	if p.isRetired() { // The new value of Keep is not meant for this destination.
		return nil
	}
	err = s.withWatchdog(ctx, func(ctx context.Context, _ func()) error {
		left, err := pruneAt(ctx, d, &p.owners, cluster, settings.Keep, f.Name)
		s.mu.Lock()
		p.left = left
		s.mu.Unlock()
		return err
	})
	if err != nil && !errors.Is(err, errNotLeader) && !p.isRetired() {
		s.failed(p, err)
		s.cfg.Log.Error("old copies of snapshots could not be deleted", "place", p.Place, "error", err)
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
