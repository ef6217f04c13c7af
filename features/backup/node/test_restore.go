package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/transfer"
)

// testRestore restores into a scratch volume, and compares that with the snapshot.
func (m *Manager) testRestore(ctx context.Context, job sitebackup.RestoreJob, driver sitebackup.VolumeDriver, gateway *gatewayClient, progress *progressTracker) error {
	filler, ok := driver.(sitebackup.ScratchFiller)
	if !ok || job.Scratch == nil {
		return errors.New("this node cannot create a scratch volume for the job")
	}
	repository, err := prepareRestore(ctx, &job, gateway, progress)
	if err != nil {
		return m.judgeTest(ctx, err)
	}
	write := func(ctx context.Context, view sitebackup.View) error {
		if view.Block && job.Data.SectorBytes != 0 && view.SectorBytes != job.Data.SectorBytes {
			return fmt.Errorf("the saved volume has sectors of %d bytes, but the pool has sectors of %d", job.Data.SectorBytes, view.SectorBytes)
		}
		return m.judgeTest(ctx, transfer.Restore(ctx, repository, job.Data, view))
	}
	compare := func(ctx context.Context, view sitebackup.View) error {
		progress.finish(job.Handle, job.Data.Bytes)
		progress.setStep("comparing the restored data")
		repository.Progress = func(p sitebackup.Progress) { progress.update("comparison", p) }
		return m.judgeTest(ctx, transfer.Compare(ctx, repository, job.Data, view, job.Scratch.Live))
	}
	return filler.FillScratch(ctx, job, write, compare)
}

// judgeTest marks the failure of a transfer as that of the test. The names of files go only to the journal, because the
// leader stores the error and shows it in a warning.
func (m *Manager) judgeTest(ctx context.Context, err error) error {
	failure, ok := errors.AsType[*transfer.Error](err)
	if !ok || ctx.Err() != nil {
		return err
	}
	if failure.TooSmall != nil {
		return &sitebackup.TooSmallError{Err: errors.New("the files do not fit into the scratch volume"), AtMost: *failure.TooSmall}
	}
	if failure.Killed {
		m.log.Warn("a test restore was killed", "err", err)
		return errors.New("the restore was killed, possibly for lack of memory")
	}
	m.log.Warn("a test restore failed", "err", err)
	return sitebackup.TestFailure(fmt.Sprintf("%s: `journalctl -u noded` on the node has the details",
		cmp.Or(strings.Join(failure.Causes, ", "), "restic cannot restore or read the data")))
}
