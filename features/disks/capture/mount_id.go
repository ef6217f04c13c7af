package capture

import (
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/features/disks/blockdev"
)

// mountID returns the value of View.MountID for a mounted file system, or "" if it cannot be determined.
//
// The kernel creates a directory in /sys/fs when it reads a file system's superblock, and removes it after the last
// unmount. sysfs does not reuse the directory's inode number until the host restarts.
func mountID(root *blockdev.Root, fsType string) string {
	var fs unix.Statfs_t
	if unix.Fstatfs(int(root.Fd()), &fs) != nil || fs.Flags&unix.ST_RDONLY != 0 {
		return "" // An error may have made it read-only before its times were written.
	}
	device, err := os.Readlink(fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(root.Device), unix.Minor(root.Device)))
	if err != nil {
		return ""
	}
	pattern := filepath.Join("/sys/fs", fsType, filepath.Base(device))
	if fsType == "btrfs" {
		pattern = filepath.Join("/sys/fs/btrfs/*/devices", filepath.Base(device))
	}
	paths, _ := filepath.Glob(pattern) // The pattern is valid.
	var stat unix.Stat_t
	if len(paths) != 1 || unix.Lstat(paths[0], &stat) != nil {
		return ""
	}
	return fmt.Sprintf("%s:%d", paths[0], stat.Ino)
}
