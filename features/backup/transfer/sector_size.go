package transfer

import (
	"bytes"
	"context"
	"errors"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/restic"
)

// gptSignature begins the second sector of a disk with a GUID partition table.
const gptSignature = "EFI PART"

// DetectSectorBytes returns the sector size that the GUID partition table of a saved raw block volume implies, or 0 if it has
// none. It is for a snapshot whose set does not record the size.
func DetectSectorBytes(ctx context.Context, repository restic.Repository, snapshot string) (int, error) {
	const smallest, largest = 512, 4096
	start := &prefixWriter{limit: largest + len(gptSignature)}
	repository.Progress = nil
	err := repository.Dump(ctx, snapshot, sitebackup.BlockVolumePath, start)
	if err != nil && !errors.Is(err, errPrefixComplete) {
		return 0, err
	}
	for size := smallest; size <= largest && size < len(start.data); size *= 2 {
		if bytes.HasPrefix(start.data[size:], []byte(gptSignature)) {
			return size, nil
		}
	}
	return 0, nil
}

var errPrefixComplete = errors.New("the start of the file is complete")

// prefixWriter keeps the first bytes, and then fails.
type prefixWriter struct {
	data  []byte
	limit int
}

func (w *prefixWriter) Write(p []byte) (int, error) {
	n := min(len(p), w.limit-len(w.data))
	w.data = append(w.data, p[:n]...)
	if len(w.data) == w.limit {
		return n, errPrefixComplete
	}
	return n, nil
}
