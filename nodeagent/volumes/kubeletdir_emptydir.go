package volumes

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/nodeagent/mounts"
)

// A disk-backed emptyDir is a plain directory in the kubeletDir, so that an add-on sees its files without mount
// propagation. Its path in the state directory is then a symbolic link. The directory is only ever renamed, which does
// not affect running containers and keeps the data on the file system that eviction monitors.
//
// packaging/deb/noded.postrm renames the directories back when the package is removed.
const (
	emptyDirPlugin = pluginPrefix + "empty-dir"
	// podDirLink is a symbolic link from a kubeletDir to the pod's state directory, for noded.postrm.
	podDirLink = ".noded-pod"
	// downgradeMarkerFile exists from the time that noded.postrm starts to rename directories until noded restarts.
	downgradeMarkerFile = "/run/noded/downgrading"
)

func isDiskEmptyDir(v *v1.Volume) bool {
	return v.EmptyDir != nil && v.EmptyDir.Medium == v1.StorageMediumDefault
}

// isDirectory reports whether path is a directory and not a symbolic link to one.
func isDirectory(path string) bool {
	info, err := os.Lstat(path)
	return err == nil && info.IsDir()
}

func hasEntries(dir string) bool {
	entries, _ := os.ReadDir(dir)
	return len(entries) > 0
}

// addEmptyDir moves a disk-backed emptyDir here from the pod's state directory. It does nothing if the volume is
// already bind-mounted here, or if it cannot be renamed, in which case addVolume bind-mounts it.
func (d kubeletDir) addEmptyDir(podDir, name string) error {
	if err := ensureSymlink(podDir, d.path(podDirLink)); err != nil {
		return err
	}
	source, target := filepath.Join(podDir, "volumes", name), d.path("volumes", emptyDirPlugin, name)
	if sameFile(source, target) || !isDirectory(source) {
		return nil
	}
	if _, err := os.Lstat(target); err == nil { // The entry predates a reboot or a move of stateDir.
		if err := mounts.Remove(target); err != nil {
			return err
		}
	}
	// The link points to itself until the exchange, so source leads to the data at every moment.
	if err := ensureSymlink(target, target); err != nil {
		return err
	}
	if unix.Renameat2(unix.AT_FDCWD, source, unix.AT_FDCWD, target, unix.RENAME_EXCHANGE) != nil {
		return os.Remove(target) // The usual cause is a stateDir on another mount.
	}
	return nil
}

// repairEmptyDir handles an emptyDir whose path in the state directory leads nowhere, as after an interrupted
// downgrade. It reconnects the path to the data. If there is none, it clears the path for a new volume.
func (d kubeletDir) repairEmptyDir(statePath string) error {
	if _, err := os.Stat(statePath); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := unix.Unlink(statePath); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return &fs.PathError{Op: "unlink", Path: statePath, Err: err}
	}
	data := d.path("volumes", emptyDirPlugin, filepath.Base(statePath))
	if !d.isManagedByNoded() || !hasEntries(data) {
		return nil
	}
	if mounted, err := mounts.Is(data); mounted || err != nil {
		return err
	}
	err := os.Rename(data, statePath)
	if errors.Is(err, unix.EXDEV) {
		return os.Symlink(data, statePath)
	}
	return err
}

// unmountEmptyDirs removes the entries of those emptyDirs whose data is elsewhere.
func (d kubeletDir) unmountEmptyDirs(podDir string) error {
	entries, err := os.ReadDir(d.path("volumes", emptyDirPlugin))
	for _, e := range entries {
		statePath := filepath.Join(podDir, "volumes", e.Name())
		// noded.postrm leaves the data in volumes/NAME if it cannot rename it to the state directory.
		if link, _ := os.Readlink(statePath); isDirectory(statePath) || link == d.path("volumes", e.Name()) {
			err = errors.Join(err, mounts.Remove(d.path("volumes", emptyDirPlugin, e.Name())))
		}
	}
	return err
}
