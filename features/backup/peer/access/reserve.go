package access

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"strings"

	"github.com/tripod-cluster/tripod/api/sitebackup"
)

// The reserve holds space for the writes that a full destination must accept: restic's new index during a prune, the
// result of a check, and the marker. reserveStep is its smallest size. It grows by this much, so that it is rarely written.
const reserveStep = 16 << 20

// EnsureReserve writes the reserve if it is missing or too small. Its bytes are random, because a file system may compress it.
func EnsureReserve(ctx context.Context, s sitebackup.ObjectStore) error {
	size, err := reserveSize(ctx, s)
	if err != nil {
		return err
	}
	current, err := s.Stat(ctx, sitebackup.ReserveObject)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if current.Bytes >= size {
		return nil
	}
	return s.Put(ctx, sitebackup.ReserveObject, io.LimitReader(rand.Reader, size), size)
}

// reserveSize has room for the largest index twice, because a prune writes a repository's new index before it deletes the
// old one, and a backup that fills the destination adds to the index.
func reserveSize(ctx context.Context, s sitebackup.ObjectStore) (int64, error) {
	indexBytes := map[string]int64{}
	var largest int64
	err := s.List(ctx, sitebackup.RepositoriesDir, func(o sitebackup.Object) error {
		if repository, _, isIndex := strings.Cut(o.Name, "/index/"); isIndex {
			indexBytes[repository] += o.Bytes
			largest = max(largest, indexBytes[repository])
		}
		return nil
	})
	return (2*largest/reserveStep + 1) * reserveStep, err
}

// WithReserve calls write. If the destination is full, it deletes the reserve and calls write again.
func WithReserve(ctx context.Context, s sitebackup.ObjectStore, write func() error) error {
	err := write()
	if !errors.Is(err, sitebackup.ErrFull) {
		return err
	}
	if deleteErr := s.Delete(ctx, sitebackup.ReserveObject); deleteErr != nil {
		return errors.Join(err, deleteErr)
	}
	return write()
}
