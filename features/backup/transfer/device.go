package transfer

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"os"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/restic"
)

func backUpDevice(ctx context.Context, repository restic.Repository, view sitebackup.View, tag string) (sitebackup.Data, error) {
	device, err := os.Open(view.Path)
	if err != nil {
		return sitebackup.Data{}, err
	}
	defer device.Close()
	content := io.LimitReader(device, view.Bytes)
	data, err := repository.BackupStream(ctx, sitebackup.BlockVolumePath, content, view.Bytes, restic.BackupOptions{Tag: tag})
	data.SectorBytes = view.SectorBytes
	return data, err
}

func restoreDevice(ctx context.Context, repository restic.Repository, data sitebackup.Data, view sitebackup.View) error {
	if view.Bytes < data.Bytes {
		return fmt.Errorf("the new volume has %d bytes, but the backup needs %d: restore into a larger PVC", view.Bytes, data.Bytes)
	}
	if data.SectorBytes != 0 && view.SectorBytes != data.SectorBytes {
		return fmt.Errorf("the saved volume has sectors of %d bytes, but this pool has sectors of %d, so a partition table would be misread: "+
			"delete the new PVC, and restore it with the --storage-class of a directory pool, which provides any sector size",
			data.SectorBytes, view.SectorBytes)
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

func compareDevice(ctx context.Context, repository restic.Repository, data sitebackup.Data, view sitebackup.View) error {
	device, err := os.Open(view.Path)
	if err != nil {
		return err
	}
	defer device.Close()
	return repository.CompareStream(ctx, data.Snapshot, sitebackup.BlockVolumePath, device)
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
