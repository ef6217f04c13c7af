package action

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/driver"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/history"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/schedule"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/workload"
)

const snapshotPath = "/root/chaos-snapshot.db"

// singletonKept matches the output of a restore that leaves the singleton on its current node.
var singletonKept = regexp.MustCompile(`stay on their current nodes:\s+(\S+/\S+\s+)*\S+/` + workload.SingletonPod)

// snapshotFile says on which host, and when, the file at snapshotPath was saved.
type snapshotFile struct {
	host  int
	taken history.Interval
}

func saveSnapshotScript(path string) string {
	return "rm -f " + path + "; controld snapshot save " + path
}

func (r *Runner) takeSnapshot(ctx context.Context, step schedule.Step) error {
	return driver.RetryCommand(ctx, func(ctx context.Context) error {
		began := time.Now()
		if err := r.driver.Shell(ctx, step.Host, saveSnapshotScript(snapshotPath)); err != nil {
			return err
		}
		r.latestSnapshot = snapshotFile{step.Host, history.Since(began)}
		return nil
	})
}

// restoreSnapshot restores the latest snapshot on the peer that has saved it, and waits until the other peers follow.
func (r *Runner) restoreSnapshot(ctx context.Context, _ schedule.Step) error {
	if err := r.driver.AwaitPeers(ctx); err != nil {
		return err
	}
	// After the restore, a write that an earlier accident has lost would pass for rolled back.
	if err := r.auditWrites(ctx, r.latestSnapshot.host); err != nil {
		return err
	}
	r.recorder.WithHistory(func(h *history.History) {
		h.Restores = append(h.Restores, history.Restore{Interval: history.Interval{Began: time.Now()}, SnapshotTaken: r.latestSnapshot.taken})
	})
	if err := driver.RetryCommand(ctx, r.runRestoreCommand); err != nil {
		return err
	}
	r.recorder.WithHistory(func(h *history.History) { h.Restores[len(h.Restores)-1].Ended = time.Now() })
	if err := r.driver.AwaitPeers(ctx); err != nil {
		return err
	}
	r.recorder.WithHistory(func(h *history.History) { h.Restores[len(h.Restores)-1].AllPeersRejoinedAt = time.Now() })
	// The next restore may come before the observers' next audits.
	for peer := 1; peer <= r.driver.Peers; peer++ {
		if err := r.auditWrites(ctx, peer); err != nil {
			return err
		}
	}
	if err := workload.DeleteSuspendedJobs(ctx, r.driver); err != nil {
		return err
	}
	if err := r.driver.InitBackups(ctx); err != nil {
		return err
	}
	// The snapshot may have the cordon of a drain that has ended since.
	return workload.UncordonAll(ctx, r.driver)
}

func (r *Runner) auditWrites(ctx context.Context, peer int) error {
	return driver.Retry(ctx, func(ctx context.Context) error { return workload.AuditWrites(ctx, r.driver, r.recorder, peer) })
}

// runRestoreCommand allows another attempt only if the command says that it changed nothing, as it may during an
// election. No accident hits a peer during a restore, and a second restore would hide what the first one did.
func (r *Runner) runRestoreCommand(ctx context.Context) error {
	out, err := r.driver.Sh(ctx, r.latestSnapshot.host, "controld snapshot restore --yes "+snapshotPath+" 2>&1")
	if err == nil && singletonKept.MatchString(out) {
		r.recorder.WithHistory(func(h *history.History) { h.Restores[len(h.Restores)-1].KeptSingleton = true })
	}
	if err != nil && !strings.Contains(err.Error(), "nothing was changed") {
		return fmt.Errorf("%w, because the restore may have changed the cluster: %w", driver.ErrFinal, err)
	}
	return err
}

func (r *Runner) rotateCertificates(ctx context.Context, step schedule.Step) error {
	return r.driver.RetryShell(ctx, step.Host, "controld certificates rotate")
}
