package snapshot

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/tripod-cluster/tripod/etcdapi/etcddb"
)

// smallSnapshotBytes may always be downloaded, so that a nearly full disk does not prevent a restore.
const smallSnapshotBytes = 64 << 20

// Download creates the file path with the snapshot that get writes. It fails if that is larger than a snapshot can be, or
// would take the disk space that is reserved for the store.
func Download(path string, get func(io.Writer) error) error {
	file, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("create a file for the snapshot: %w", err)
	}
	w := &downloadWriter{file: file, dir: filepath.Dir(path), freeBytes: freeBytes}
	err = get(w)
	if w.refusal != nil { // get may report only that its transfer broke off.
		err = w.refusal
	}
	return errors.Join(err, file.Close())
}

type downloadWriter struct {
	file      io.Writer
	dir       string
	freeBytes func(dir string) (int64, error)
	size      int64
	refusal   error
}

func (w *downloadWriter) Write(p []byte) (int, error) {
	w.size += int64(len(p))
	if w.refusal = w.checkSpace(int64(len(p))); w.refusal != nil {
		return 0, w.refusal
	}
	return w.file.Write(p)
}

func (w *downloadWriter) checkSpace(added int64) error {
	if w.size <= smallSnapshotBytes {
		return nil
	}
	if w.size > etcddb.MaxFileBytes {
		return fmt.Errorf("the snapshot is larger than %d GiB: use another snapshot", etcddb.MaxFileBytes>>30)
	}
	free, err := w.freeBytes(w.dir)
	if err != nil {
		return err
	}
	if free-added < reservedDiskBytes {
		return fmt.Errorf("the snapshot has more than %d MiB and does not fit into %s, where %d MiB are reserved for the store: free some space",
			w.size>>20, w.dir, reservedDiskBytes>>20)
	}
	return nil
}
