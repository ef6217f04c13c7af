package driver

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/features/disks/backuppool"
	"github.com/tripod-cluster/tripod/features/disks/blockdev"
)

// topmostMountAt returns the topmost mount on path, or nil if path is not a mount point.
func topmostMountAt(path string) (*mountinfo.Info, error) {
	dir, err := filepath.EvalSymlinks(filepath.Dir(path))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	real := filepath.Join(dir, filepath.Base(path))
	all, err := mountinfo.GetMounts(func(i *mountinfo.Info) (skip, stop bool) { return i.Mountpoint != real, false })
	if err != nil {
		return nil, fmt.Errorf("read the mount table: %w", err)
	}
	if len(all) == 0 {
		return nil, nil
	}
	return all[len(all)-1], nil
}

// isMountOf reports whether a mount is of the file system on dev, or of the device node itself.
func isMountOf(mount *mountinfo.Info, dev disks.Device) (bool, error) {
	if mount == nil {
		return false, nil
	}
	major, minor, err := dev.Number()
	if err != nil {
		return false, err
	}
	if blockdev.IsMountOf(mount, unix.Mkdev(major, minor)) {
		return true, nil
	}
	var st unix.Stat_t
	if mount.FSType != "devtmpfs" && mount.FSType != "tmpfs" { // only these file systems hold device nodes
		return false, nil
	}
	err = unix.Stat(mount.Mountpoint, &st)
	return err == nil && st.Mode&unix.S_IFMT == unix.S_IFBLK && st.Rdev == unix.Mkdev(major, minor), err
}

// otherMountPoint returns a mount point of the volume other than its staging path, or "" if there is none.
func otherMountPoint(dev disks.Device, staged string) (string, error) {
	stagingMount, err := topmostMountAt(staged)
	if err != nil {
		return "", err
	}
	all, err := mountinfo.GetMounts(nil)
	if err != nil {
		return "", fmt.Errorf("read the mount table: %w", err)
	}
	for _, m := range all {
		if strings.HasPrefix(m.Mountpoint, backuppool.RuntimeDir+"/") { // a backup is reading the live files
			continue
		}
		if stagingMount != nil && sameDirEntry(m.Mountpoint, stagingMount.Mountpoint) {
			continue
		}
		if is, err := isMountOf(m, dev); err == nil && is { // a mount that cannot be inspected is not one of this driver's
			return m.Mountpoint, nil
		}
	}
	return "", nil
}

// sameDirEntry reports whether two paths name the same directory entry. Below a shared bind mount, the
// kernel lists each mount once for every path that leads to it.
func sameDirEntry(a, b string) bool {
	if a == b || filepath.Base(a) != filepath.Base(b) {
		return a == b
	}
	dirA, errA := os.Stat(filepath.Dir(a))
	dirB, errB := os.Stat(filepath.Dir(b))
	return errA == nil && errB == nil && os.SameFile(dirA, dirB)
}

func isReadOnlyMount(on *mountinfo.Info) bool {
	return slices.Contains(strings.Split(on.Options, ","), "ro")
}

// createMountPoint creates a directory, or an empty file for a block device.
func createMountPoint(at string, dir bool) error {
	if dir {
		return os.MkdirAll(at, 0o750)
	}
	if err := os.MkdirAll(filepath.Dir(at), 0o750); err != nil {
		return err
	}
	f, err := os.OpenFile(at, os.O_CREATE|os.O_RDONLY, 0o600)
	if err != nil {
		return err
	}
	return f.Close()
}

// bindMount creates a bind mount, optionally read-only. It leaves nothing mounted if it fails.
func bindMount(from, to string, ro bool) error {
	if err := unix.Mount(from, to, "", unix.MS_BIND, ""); err != nil {
		return fmt.Errorf("bind %s to %s: %w", from, to, err)
	}
	if !ro {
		return nil
	}
	// A bind mount inherits the flags of its source, and a remount keeps only those that it repeats.
	var st unix.Statfs_t
	err := unix.Statfs(to, &st)
	if err == nil {
		keep := uintptr(st.Flags) & (unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC | unix.MS_NOATIME | unix.MS_NODIRATIME)
		err = unix.Mount("", to, "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY|keep, "")
	}
	if err != nil {
		return errors.Join(fmt.Errorf("make %s read-only: %w", to, err), unix.Unmount(to, 0))
	}
	return nil
}

// unmount removes all mounts that are stacked on path.
func unmount(path string) error {
	for {
		on, err := topmostMountAt(path)
		if on == nil {
			return err
		}
		if err := unix.Unmount(path, unix.UMOUNT_NOFOLLOW); err != nil {
			return fmt.Errorf("unmount %s: %w", path, err)
		}
	}
}

var (
	flagsSetByOption = map[string]uintptr{"ro": unix.MS_RDONLY, "nosuid": unix.MS_NOSUID, "nodev": unix.MS_NODEV, "noexec": unix.MS_NOEXEC, "sync": unix.MS_SYNCHRONOUS,
		"dirsync": unix.MS_DIRSYNC, "noatime": unix.MS_NOATIME, "nodiratime": unix.MS_NODIRATIME, "relatime": unix.MS_RELATIME, "strictatime": unix.MS_STRICTATIME, "lazytime": unix.MS_LAZYTIME,
		"nosymfollow": unix.MS_NOSYMFOLLOW, "iversion": unix.MS_I_VERSION, "silent": unix.MS_SILENT,
		"user": unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC, "users": unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC,
		"owner": unix.MS_NOSUID | unix.MS_NODEV, "group": unix.MS_NOSUID | unix.MS_NODEV}
	flagsClearedByOption = map[string]uintptr{"rw": unix.MS_RDONLY, "suid": unix.MS_NOSUID, "dev": unix.MS_NODEV, "exec": unix.MS_NOEXEC, "async": unix.MS_SYNCHRONOUS,
		"atime": unix.MS_NOATIME, "diratime": unix.MS_NODIRATIME, "norelatime": unix.MS_RELATIME, "nostrictatime": unix.MS_STRICTATIME, "nolazytime": unix.MS_LAZYTIME, "defaults": 0,
		"symfollow": unix.MS_NOSYMFOLLOW, "noiversion": unix.MS_I_VERSION, "loud": unix.MS_SILENT}
	// fstabOnlyOptions lists options that mount(8) does not pass to the kernel, which would reject them.
	fstabOnlyOptions = []string{"auto", "noauto", "nofail", "_netdev", "nouser", "nousers", "noowner", "nogroup"}
)

// parseMountOptions splits mount(8) options into mount flags and file system data.
func parseMountOptions(options []string, always string) (flags uintptr, data string, err error) {
	var rest []string
	for _, o := range strings.Split(strings.Join(append(slices.Clone(options), always), ","), ",") {
		o = strings.TrimSpace(o)
		f, on := flagsSetByOption[o]
		c, off := flagsClearedByOption[o]
		switch {
		case on:
			flags |= f
		case off:
			flags &^= c
		case o == "discard": // ignored, because it would free blocks that are reserved for the volume
		case o == "bind", o == "rbind", o == "remount", o == "loop", strings.HasPrefix(strings.ToLower(o), "x-mount."):
			return 0, "", disks.Errorf(disks.InvalidArgument, "mount option %q is not supported for volumes of %s", o, disks.Driver)
		case slices.Contains(fstabOnlyOptions, o), strings.HasPrefix(o, "comment="), strings.HasPrefix(strings.ToLower(o), "x-"):
		case o != "" && !slices.Contains(rest, o):
			rest = append(rest, o)
		}
	}
	return flags, strings.Join(rest, ","), nil
}
