package restore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/peer/access"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// setReader is read access to the backup destination.
type setReader interface {
	// withSet calls use while this peer cannot prune the set.
	withSet(ctx context.Context, id string, use func(sitebackup.SetInfo) error) error
	dumpSnapshot(ctx context.Context, id string, w io.Writer) error
	runJob(ctx context.Context, node string, job sitebackup.Job, progress func(sitebackup.Progress)) error
}

type destinationReader struct{ access *access.Manager }

func (d destinationReader) withSession(ctx context.Context, use func(*access.Session) error) error {
	if !delay.Until(ctx, 200*time.Millisecond, d.access.Pruning.TryRLock) { // RLock could not be cancelled.
		return fmt.Errorf("wait for the removal of old backups: %w", ctx.Err())
	}
	defer d.access.Pruning.RUnlock()
	session, err := d.access.Open(ctx, sitebackup.ReadOnly)
	if err != nil {
		return err
	}
	return use(session)
}

func (d destinationReader) withSet(ctx context.Context, id string, use func(sitebackup.SetInfo) error) error {
	return d.withSession(ctx, func(s *access.Session) error {
		set, err := s.FindRestorable(ctx, id)
		if err != nil {
			return err
		}
		return use(set)
	})
}

func (d destinationReader) dumpSnapshot(ctx context.Context, id string, w io.Writer) error {
	return d.withSession(ctx, func(s *access.Session) error {
		set, err := s.FindRestorable(ctx, id)
		if err != nil {
			return err
		}
		return s.Restic(set.Site.Repository).Dump(ctx, set.Site.Snapshot, sitebackup.SiteSnapshotPath, w)
	})
}

func (d destinationReader) runJob(ctx context.Context, node string, job sitebackup.Job, progress func(sitebackup.Progress)) error {
	return d.withSession(ctx, func(s *access.Session) error {
		_, err := s.RunJob(ctx, node, job, progress)
		if err != nil && lacksData(ctx, s, job.Restore.Data) { // Each attempt uses the destination that is current at its start.
			return fmt.Errorf("%s lacks this set's data (if the backup destination was changed, configure the earlier one again): %w", s.Destination, err)
		}
		return err
	})
}

func lacksData(ctx context.Context, s *access.Session, data sitebackup.Data) bool {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	snapshots, err := s.Snapshots(ctx, data.Repository)
	return err == nil && !slices.Contains(snapshots, data.Snapshot)
}

func (m *Manager) findSet(ctx context.Context, query sitebackup.SetQuery) (found sitebackup.SetInfo, err error) {
	err = m.sets.withSet(ctx, query.Set, func(set sitebackup.SetInfo) error { found = set; return nil })
	return found, err
}

// dumpSnapshot reads on the leader, because a prune there can delete the packs that another peer is reading.
func (m *Manager) dumpSnapshot(ctx context.Context, id string, w io.Writer) error {
	leader, _ := m.otherLeader(requestTimeout)
	if leader == nil {
		return m.sets.dumpSnapshot(ctx, id, w)
	}
	err := sitebackup.DumpSnapshot(ctx, leader, id, w)
	if errors.Is(err, hostapi.ErrUnsupported) { // The leader runs 0.2.0.
		return m.sets.dumpSnapshot(ctx, id, w)
	}
	return err
}

func (m *Manager) serveSnapshot(w http.ResponseWriter, r *http.Request) {
	query, err := sitebackup.SnapshotRoute.Decode(r)
	if err != nil {
		sitebackup.SnapshotRoute.Errors.Write(w, err)
		return
	}
	w.Header().Set("Trailer", sitebackup.ErrorTrailer)
	w.WriteHeader(http.StatusOK)
	if err := m.dumpSnapshot(r.Context(), query.Set, w); err != nil {
		w.Header().Set(sitebackup.ErrorTrailer, fmt.Sprintf("%.1000s", err))
	}
}
