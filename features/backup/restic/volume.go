package restic

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/tripod-cluster/tripod/api/sitebackup"
)

// VolumeOptions are the settings of a volume's backup.
type VolumeOptions struct {
	Tag string
	// Parent is nil unless each write since the parent's capture has certainly updated its file's change time. Without
	// it, all files are read.
	Parent *Parent
	// Live means that the files can change during the backup.
	Live bool
}

// Parent is an earlier snapshot of a volume, whose data was captured at some instant between From and To.
type Parent struct {
	Snapshot string
	From, To time.Time
}

// coarseClockLag is ten times the longest tick of the clock from which the kernel takes the times of files.
const coarseClockLag = 100 * time.Millisecond

// mayLackChangeAt reports whether writes before and after the capture can both have given a file this change time.
func (p *Parent) mayLackChangeAt(changed time.Time) bool {
	lag := coarseClockLag
	if changed.Nanosecond() == 0 { // The file system may store whole seconds.
		lag += time.Second
	}
	return p != nil && !changed.Before(p.From.Add(-lag)) && !changed.After(p.To)
}

// BackupVolume is like BackupDir for the root of a mounted volume. It also saves what restic alone cannot, checks that
// restic has left nothing out, and measures what a restore needs. It may create a temporary symbolic link beside dir.
func (r Repository) BackupVolume(ctx context.Context, dir string, options VolumeOptions) (sitebackup.Data, sitebackup.Footprint, error) {
	dir, err := filepath.EvalSymlinks(dir) // restic matches its patterns against the real path.
	if err != nil {
		return sitebackup.Data{}, sitebackup.Footprint{}, err
	}
	s, err := newSupplement(r.TempDir, dir)
	if err != nil {
		return sitebackup.Data{}, sitebackup.Footprint{}, err
	}
	defer s.remove()
	in, err := takeInventory(ctx, dir, options, s)
	if err != nil {
		return sitebackup.Data{}, sitebackup.Footprint{}, err
	}
	c := command{args: s.backupArguments(), extraFiles: s.holders}
	if parent := options.Parent; parent != nil && !in.changedAroundParent && r.hasSnapshot(ctx, parent.Snapshot) {
		c.args = append(c.args, "--parent="+parent.Snapshot)
	} else {
		c.args = append(c.args, "--force") // Otherwise restic would choose a parent itself.
	}
	data, saved, err := r.backupDir(ctx, dir, c, options.Tag, s.describe(options.Live))
	if err != nil {
		return sitebackup.Data{}, sitebackup.Footprint{}, err
	}
	if !options.Live {
		if err := r.checkComplete(ctx, data.Snapshot, saved, in); err != nil {
			return sitebackup.Data{}, sitebackup.Footprint{}, err
		}
	}
	return data, in.footprint, nil
}

// checkComplete is needed because restic silently skips a listed file that the file system then reports as missing.
func (r Repository) checkComplete(ctx context.Context, snapshot string, saved counts, in inventory) error {
	const advice = "check the volume's file system, and repeat the backup"
	if saved != in.counts {
		return fmt.Errorf("restic saved %d files with %d bytes in %d directories, but the volume has %d files with %d bytes in %d directories: %s",
			saved.files, saved.bytes, saved.dirs, in.files, in.bytes, in.dirs, advice)
	}
	if in.specialFiles == 0 { // The summary does not count them, so restic must read the snapshot's directories.
		return nil
	}
	size, err := r.measure(ctx, snapshot)
	if err != nil {
		return err
	}
	if special := size.Files - int64(saved.files+saved.dirs); special != int64(in.specialFiles) {
		return fmt.Errorf("restic saved %d symbolic links and special files, but the volume has %d: %s", special, in.specialFiles, advice)
	}
	return nil
}

func takeInventory(ctx context.Context, dir string, options VolumeOptions, s *supplement) (inventory, error) {
	root, err := os.Open(dir)
	if err != nil {
		return inventory{}, err
	}
	defer root.Close()
	in, err := scan(ctx, root, options, s)
	if err != nil {
		return inventory{}, err
	}
	err = s.finish(ctx, root, &in)
	return in, err
}
