package restic

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path"
	"regexp"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/sitebackup"
)

var snapshotID = regexp.MustCompile(`^[0-9a-f]{64}$`)

func checkSnapshotID(id string) error {
	if !snapshotID.MatchString(id) {
		return fmt.Errorf("%q is not the ID of a restic snapshot", id)
	}
	return nil
}

// RestoreDir writes the contents of a snapshot's subdirectory into target. If subdir is empty, it restores everything,
// including the metadata of target itself. It takes no lock. After an interruption, it can be repeated for a snapshot of
// BackupDir. It wraps ErrNoSpace if the target is full.
func (r Repository) RestoreDir(ctx context.Context, snapshot, subdir, target string) error {
	if err := checkSnapshotID(snapshot); err != nil {
		return err
	}
	if subdir != "" {
		return r.restore(ctx, snapshot+":"+path.Join("/", subdir), target)
	}
	return r.restoreRoot(ctx, snapshot, target, r.restore)
}

// RestoreVolume is like RestoreDir for a whole snapshot with paths of any length. The target must be an absolute path. It must
// be empty, because a second attempt deletes what it has.
func (r Repository) RestoreVolume(ctx context.Context, snapshot, target string) error {
	if err := checkSnapshotID(snapshot); err != nil {
		return err
	}
	return r.restoreRoot(ctx, snapshot, target, r.restoreWithLongPaths)
}

// restoreFunc writes the files of a snapshot into target. args are further arguments of `restic restore`.
type restoreFunc func(ctx context.Context, snapshot, target string, args ...string) error

func (r Repository) readRoot(ctx context.Context, snapshot string) (root rootMetadata, found bool, err error) {
	info, err := query[struct{ Tags []string }](ctx, r, "cat", "snapshot", snapshot)
	if err != nil {
		return root, false, err
	}
	root, found, err = parseRootMetadata(info.Tags)
	if err != nil {
		return root, false, fmt.Errorf("decode the root directory's metadata in snapshot %s: %w", snapshot, err)
	}
	return root, found, nil
}

func (r Repository) restoreRoot(ctx context.Context, snapshot, target string, restoreFiles restoreFunc) error {
	root, found, err := r.readRoot(ctx, snapshot)
	if err != nil {
		return err
	}
	if root.Empty {
		err = os.MkdirAll(target, 0o700)
	} else {
		err = restoreFiles(ctx, snapshot, target, root.Supplement.restoreArguments()...)
	}
	if err != nil || !found {
		return err
	}
	if err := root.apply(target); err != nil {
		return markNoSpace(err)
	}
	if root.Supplement == nil {
		return nil
	}
	dir, err := os.Open(target)
	if err != nil {
		return err
	}
	defer dir.Close()
	return r.applySupplement(ctx, snapshot, *root.Supplement, dir)
}

func (r Repository) restore(ctx context.Context, source, target string, args ...string) error {
	_, err := r.runWithProgress(ctx, restoreCommand(source, target, args))
	return err
}

func restoreCommand(source, target string, args []string) command {
	return command{args: append([]string{"restore", "--no-lock", "--sparse", "--target=" + target, source}, args...)}
}

// markNoSpace wraps ErrNoSpace around the error of a write to a full target.
func markNoSpace(err error) error {
	if errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) {
		return fmt.Errorf("%w: %w", ErrNoSpace, err)
	}
	return err
}

// MaxFootprint returns an upper bound of what a snapshot's files need in the file system of target.
func (r Repository) MaxFootprint(ctx context.Context, snapshot, target string) (sitebackup.Footprint, error) {
	if err := checkSnapshotID(snapshot); err != nil {
		return sitebackup.Footprint{}, err
	}
	var stat unix.Statfs_t
	if err := unix.Statfs(target, &stat); err != nil {
		return sitebackup.Footprint{}, os.NewSyscallError("statfs", err)
	}
	stats, err := r.measure(ctx, snapshot)
	// A file can have a partly used block, and a block of attributes.
	bytes := int64(min(stats.Bytes, math.MaxInt64/2)) + stats.Files*2*blockBytes
	return sitebackup.Footprint{FSType: fileSystemNames[uint32(stat.Type)], Bytes: bytes, Inodes: stats.Files}, err
}

// snapshotSize counts each name of each type of file, including directories, but the bytes of hard links only once.
type snapshotSize struct {
	Bytes uint64 `json:"total_size"`
	Files int64  `json:"total_file_count"`
}

func (r Repository) measure(ctx context.Context, snapshot string) (snapshotSize, error) {
	return query[snapshotSize](ctx, r, "stats", "--mode=restore-size", snapshot)
}

// Dump writes one file of a snapshot to w. It takes no lock, and reports progress without a total.
func (r Repository) Dump(ctx context.Context, snapshot, name string, w io.Writer) error {
	if err := checkSnapshotID(snapshot); err != nil {
		return err
	}
	progress := newProgressMeter(r.Progress, 0)
	defer progress.flush()
	return r.run(ctx, command{args: []string{"dump", "--no-lock", snapshot, path.Join("/", name)}, stdout: io.MultiWriter(w, progress)})
}
