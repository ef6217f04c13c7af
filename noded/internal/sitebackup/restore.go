package sitebackup

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/tripod-cluster/tripod/internal/sitebackup"
	"github.com/tripod-cluster/tripod/internal/sitebackup/restic"
)

func restore(ctx context.Context, job sitebackup.RestoreJob, driver sitebackup.VolumeDriver, gateway *gatewayClient, progress *progressTracker) error {
	repository := gateway.repository(job.Data.Repository, job.Password)
	repository.Progress = func(p sitebackup.Progress) { progress.update(job.Handle, p) }
	repository.Progress(sitebackup.Progress{TotalBytes: job.Data.Bytes})
	progress.setStep("restoring the data")
	err := driver.Fill(ctx, job.Handle, func(view sitebackup.View) error {
		switch {
		case view.Block != job.Block:
			return errors.New("the new PVC and the PVC in the backup have different values of volumeMode: delete the new PVC and repeat the restore")
		case view.Block:
			return restoreDevice(ctx, repository, job.Data, view)
		}
		return restoreFiles(ctx, repository, job.Data, view)
	})
	if err == nil {
		progress.finish(job.Handle, job.Data.Bytes)
	}
	return err
}

func restoreFiles(ctx context.Context, repository restic.Repository, data sitebackup.Data, view sitebackup.View) error {
	err := repository.RestoreDir(ctx, data.Snapshot, "", view.Path)
	if !errors.Is(err, restic.ErrNoSpace) {
		return err
	}
	atMost, measureErr := repository.MaxFootprint(ctx, data.Snapshot, view.Path)
	if measureErr != nil {
		return errors.Join(err, measureErr)
	}
	return &sitebackup.TooSmallError{Err: err, AtMost: atMost}
}

func restoreDevice(ctx context.Context, repository restic.Repository, data sitebackup.Data, view sitebackup.View) error {
	if view.Bytes < data.Bytes {
		return fmt.Errorf("the new volume has %d bytes, but the backup needs %d: restore into a larger PVC", view.Bytes, data.Bytes)
	}
	device, err := os.OpenFile(view.Path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer device.Close()
	sparse := &sparseWriter{device: device, size: data.Bytes, progress: repository.Progress}
	repository.Progress = nil
	// Whole blocks spare the kernel from reading the device before it writes.
	buffer := bufio.NewWriterSize(sparse, 1<<20)
	if err := repository.Dump(ctx, data.Snapshot, sitebackup.BlockVolumePath, buffer); err != nil {
		return err
	}
	if err := buffer.Flush(); err != nil {
		return err
	}
	if sparse.offset != data.Bytes {
		return fmt.Errorf("%w: the volume's image has %d bytes instead of %d", restic.ErrDamaged, sparse.offset, data.Bytes)
	}
	return device.Sync()
}

var zeroBlock [4096]byte

// sparseWriter writes at most size bytes to a device that reads as zeros. It skips blocks of zeros, so that a thin volume
// stays thin.
type sparseWriter struct {
	device       io.WriterAt
	offset, size int64
	progress     func(sitebackup.Progress)
}

func (w *sparseWriter) Write(p []byte) (int, error) {
	if w.offset+int64(len(p)) > w.size {
		return 0, fmt.Errorf("%w: the volume's image has more than %d bytes", restic.ErrDamaged, w.size)
	}
	for start := 0; start < len(p); {
		end := start
		for end < len(p) && !startsWithZeroBlock(p[end:]) {
			end = min(end+len(zeroBlock), len(p))
		}
		if _, err := w.device.WriteAt(p[start:end], w.offset+int64(start)); err != nil {
			return start, err
		}
		start = end + len(zeroBlock)
	}
	w.offset += int64(len(p))
	w.progress(sitebackup.Progress{Bytes: w.offset})
	return len(p), nil
}

func startsWithZeroBlock(p []byte) bool { return bytes.HasPrefix(p, zeroBlock[:]) }
