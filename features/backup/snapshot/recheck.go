package snapshot

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/api/snapshotapi"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/etcdapi/etcddb"
)

const (
	// recheckInterval is how often the newest snapshot at each location is verified.
	recheckInterval = 7 * 24 * time.Hour
	// firstRecheckDelay postpones the first verification, so that it does not compete with startup.
	firstRecheckDelay = 10 * time.Minute
	// recheckRetryDelay is the delay after a failed verification.
	recheckRetryDelay = time.Hour
)

// recheckLoop verifies the newest snapshot at each location shortly after startup and then weekly. Only the peer that
// uploads checks the remote destinations.
func (s *Schedule) recheckLoop(ctx context.Context) {
	t := time.NewTicker(lookEvery)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
		settings := s.currentSettings()
		if settings.Interval <= 0 || time.Since(s.began) < firstRecheckDelay {
			continue
		}
		s.verifyNewestIfDue(ctx, s.local, func(context.Context) ([]snapshotapi.File, error) { return s.dir.list() }, func(_ context.Context, name string) (string, func(), error) {
			return filepath.Join(s.cfg.Dir, name), func() {}, nil
		})
		for _, p := range settings.remotes {
			if s.cfg.Uploads() {
				s.verifyRemoteIfDue(ctx, p)
			}
		}
	}
}

func (s *Schedule) verifyRemoteIfDue(ctx context.Context, p *placed) {
	ctx, cancel := p.whileConfigured(ctx)
	defer cancel()
	s.verifyNewestIfDue(ctx, p, func(ctx context.Context) ([]snapshotapi.File, error) {
		all, err := p.destination.List(ctx)
		p.owners.ResolveAt(ctx, p.destination, all)
		return all, err
	}, func(ctx context.Context, name string) (string, func(), error) {
		return s.download(ctx, p.destination, name)
	})
}

// verifyNewestIfDue verifies the newest snapshot at a location if a check is due. list returns the snapshots there, and get
// provides one as a local file.
func (s *Schedule) verifyNewestIfDue(ctx context.Context, p *placed, list func(context.Context) ([]snapshotapi.File, error), get func(ctx context.Context, name string) (string, func(), error)) {
	s.mu.Lock()
	due := p.checked.IsZero() || time.Since(p.checked) >= p.recheck
	s.mu.Unlock()
	if !due {
		return
	}
	newest := func() (string, error) {
		all, err := list(ctx)
		own := s.scheduled(all)
		if len(own) == 0 {
			return "", err
		}
		// Anyone could have put a plain file beside the encrypted ones, so it must not pass the check for them.
		if encrypted := slices.DeleteFunc(slices.Clone(own), isPlain); len(encrypted) > 0 && (p != s.local || !isInStateDir(s.cfg.Dir, s.cfg.StateDir)) {
			own = encrypted
		}
		return slices.MinFunc(own, latestFirst).Name, err
	}
	began := time.Now()
	name, err := newest()
	if err == nil && name == "" {
		return
	}
	c := snapshotapi.Check{Name: name, At: s.cfg.Clock().UTC().Truncate(time.Second)}
	if err == nil {
		c, err = s.fetchAndVerify(ctx, c, get)
	}
	if ctx.Err() != nil || errors.Is(err, errNotLeader) {
		return
	}
	if err != nil && name != "" {
		if now, lerr := newest(); lerr == nil && now != name {
			return // The snapshot was pruned during the check.
		}
	}
	delay, good := recheckInterval, 1.0
	if err != nil {
		c.Error, delay, good = err.Error(), recheckRetryDelay, 0
		s.cfg.Log.Error("a snapshot could not be read back", "place", p.Place, "name", name, "error", err)
	} else {
		if c.Unreadable > 0 {
			delay = recheckRetryDelay // a KMS plugin may have been down
		}
		s.cfg.Log.Info("a snapshot was read back", "place", p.Place, "name", name, "keys", c.Keys, "unreadable", c.Unreadable, "took", time.Since(began))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if p.isRetired() {
		return
	}
	p.Check, p.checked, p.recheck = &c, time.Now(), delay
	s.metrics.checked.WithLabelValues(p.Place).Set(float64(c.At.Unix()))
	s.metrics.good.WithLabelValues(p.Place).Set(good)
}

// fetchAndVerify fetches the snapshot named in c and fills in the result of verifying it.
func (s *Schedule) fetchAndVerify(ctx context.Context, c snapshotapi.Check, get func(ctx context.Context, name string) (string, func(), error)) (snapshotapi.Check, error) {
	path, done, err := get(ctx, c.Name)
	if err != nil {
		return c, err
	}
	type result struct {
		Report
		error
	}
	// A snapshot from before an upgrade or a CA's retirement is no failure. The next one takes its place.
	keys := Keys{StateDir: s.cfg.StateDir, Accept: func(reason error) bool {
		return !hasEncryptedName(c.Name) || errors.Is(reason, seal.ErrRetiredCA)
	}}
	unwrap := func(file *os.File, size int64) (io.ReaderAt, int64, error) { return keys.unwrapAs(c.Name, file, size) }
	found := make(chan result, 1)
	go func() {
		defer done()
		r, err := s.cfg.Verify(ctx, path, etcddb.Options{Unwrap: unwrap})
		found <- result{r, err}
	}()
	select {
	case <-ctx.Done():
		return c, ctx.Err() // Shutdown must not wait for a slow disk.
	case r := <-found:
		c.Keys, c.Unreadable, c.Sealed = r.Keys, r.Unreadable, r.Document.Found
		return c, r.error
	}
}

// download copies a snapshot from a destination to a temporary file, if there is enough disk space.
func (s *Schedule) download(ctx context.Context, d Destination, name string) (path string, done func(), err error) {
	path = filepath.Join(s.cfg.Dir, tmpPrefix+"check-"+s.cfg.Peer+"-"+d.Name())
	done = func() { os.Remove(path) }
	done() // Remove the file of an interrupted run.
	err = s.withWatchdog(ctx, func(ctx context.Context, progress func()) error {
		if err := d.Look(ctx, name, func(_ io.ReaderAt, size int64) error {
			have, err := freeBytes(s.cfg.Dir)
			if err == nil && have < size+reservedDiskBytes {
				err = fmt.Errorf("not enough space to download the snapshot: it has %d MiB, %s has %d MiB free, and %d MiB are reserved for the store", size>>20, s.cfg.Dir, have>>20, int64(reservedDiskBytes)>>20)
			}
			return err
		}); err != nil {
			return err
		}
		return fetch(ctx, d, name, path, progress)
	})
	if err != nil {
		done()
		return "", nil, err
	}
	return path, done, nil
}
