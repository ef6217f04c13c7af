package node

import (
	"context"
	"errors"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/restic"
	"github.com/tripod-cluster/tripod/features/backup/transfer"
)

// prepareRestore opens a job's repository, and sets the sector size of a raw block volume if the set lacks it.
func prepareRestore(ctx context.Context, job *sitebackup.RestoreJob, gateway *gatewayClient, progress *progressTracker) (_ restic.Repository, err error) {
	repository := gateway.repository(job.Data.Repository, job.Password)
	repository.Progress = func(p sitebackup.Progress) { progress.update(job.Handle, p) }
	repository.Progress(sitebackup.Progress{TotalBytes: job.Data.Bytes})
	progress.setStep("restoring the data")
	if job.Block && job.Data.SectorBytes == 0 {
		job.Data.SectorBytes, err = transfer.DetectSectorBytes(ctx, repository, job.Data)
	}
	return repository, err
}

func restore(ctx context.Context, job sitebackup.RestoreJob, driver sitebackup.VolumeDriver, gateway *gatewayClient, progress *progressTracker) error {
	repository, err := prepareRestore(ctx, &job, gateway, progress)
	if err != nil {
		return err
	}
	request := sitebackup.FillRequest{Handle: job.Handle, SectorBytes: job.Data.SectorBytes}
	err = driver.Fill(ctx, request, func(view sitebackup.View) error {
		if view.Block != job.Block {
			return errors.New("the new PVC and the PVC in the backup have different values of volumeMode: delete the new PVC and repeat the restore")
		}
		return transfer.Restore(ctx, repository, job.Data, view)
	})
	if err != nil {
		return err
	}
	progress.finish(job.Handle, job.Data.Bytes)
	return nil
}
