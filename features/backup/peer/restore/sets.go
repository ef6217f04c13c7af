package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/peer/access"
	"github.com/tripod-cluster/tripod/features/backup/restic"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// setReader is read access to the backup destination.
type setReader interface {
	// withSet calls use while this peer cannot prune the set.
	withSet(ctx context.Context, id string, use func(sitebackup.SetInfo) error) error
	dumpSnapshot(ctx context.Context, id string, w io.Writer) error
	// withFiles calls use while this peer cannot prune the volume.
	withFiles(ctx context.Context, query sitebackup.FileQuery, use func(*restic.Files) error) error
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

func (m *Manager) serveSnapshot(w http.ResponseWriter, r *http.Request) {
	serveStream(m, sitebackup.SnapshotRoute, w, r, func(query sitebackup.SetQuery, out io.Writer) error {
		return m.sets.dumpSnapshot(r.Context(), query.Set, out)
	})
}

// serveStream has the leader call write, because a prune there can delete the packs that another peer is reading.
func serveStream[Query any](m *Manager, route hostapi.Route[Query, hostapi.Raw], w http.ResponseWriter, r *http.Request, write func(Query, io.Writer) error) {
	query, err := route.Decode(r)
	if err != nil {
		route.Errors.Write(w, err)
		return
	}
	w.Header().Set("Trailer", sitebackup.ErrorTrailer)
	w.WriteHeader(http.StatusOK)
	out := deadlineWriter{response: w, timeout: cmp.Or(m.stallTimeout, sitebackup.StreamStallTimeout)}
	leader, _ := m.otherLeader(requestTimeout)
	if leader != nil {
		err = sitebackup.CopyStream(r.Context(), leader, route, query, out)
	}
	if leader == nil || errors.Is(err, hostapi.ErrUnsupported) { // A leader that runs 0.2.0 lacks the route.
		err = write(query, out)
	}
	if err != nil {
		w.Header().Set(sitebackup.ErrorTrailer, health.Printable(fmt.Sprintf("%.1000s", err)))
	}
}

// deadlineWriter fails if the client stops reading, because a stream keeps old sets from being removed.
type deadlineWriter struct {
	response http.ResponseWriter
	timeout  time.Duration
}

func (w deadlineWriter) Write(p []byte) (int, error) {
	controller := http.NewResponseController(w.response)
	if err := controller.SetWriteDeadline(time.Now().Add(w.timeout)); err != nil && !errors.Is(err, http.ErrNotSupported) {
		return 0, err
	}
	n, err := w.response.Write(p)
	if err != nil {
		return n, err
	}
	_ = controller.SetWriteDeadline(time.Time{}) // With HTTP/2, it would also end a stream that waits for the destination.
	return n, nil
}
