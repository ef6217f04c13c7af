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

	"github.com/tripod-cluster/tripod/disks"
)

// top is what is mounted on path, above all else that is; nil: nothing.
func top(path string) (*mountinfo.Info, error) {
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

// shows says whether the volume's file system or its device is what is mounted.
func shows(on *mountinfo.Info, dev disks.Device) (bool, error) {
	if on == nil {
		return false, nil
	}
	major, minor, err := dev.Number()
	if err != nil {
		return false, err
	}
	// btrfs has numbers of its own, but names its device.
	if on.Major == int(major) && on.Minor == int(minor) || on.Source == dev.Name() && on.FSType == "btrfs" {
		return true, nil
	}
	var st unix.Stat_t
	if on.FSType != "devtmpfs" && on.FSType != "tmpfs" { // where there are devices
		return false, nil
	}
	err = unix.Stat(on.Mountpoint, &st)
	return err == nil && st.Mode&unix.S_IFMT == unix.S_IFBLK && st.Rdev == unix.Mkdev(major, minor), err
}

// elsewhere is where a volume is mounted, but for where it is staged; empty: nowhere.
func elsewhere(dev disks.Device, staged string) (string, error) {
	own, err := top(staged)
	if err != nil {
		return "", err
	}
	all, err := mountinfo.GetMounts(nil)
	if err != nil {
		return "", fmt.Errorf("read the mount table: %w", err)
	}
	for _, m := range all {
		if own != nil && sameEntry(m.Mountpoint, own.Mountpoint) {
			continue
		}
		if is, err := shows(m, dev); err == nil && is { // what cannot be looked at is none of ours
			return m.Mountpoint, nil
		}
	}
	return "", nil
}

// sameEntry reports whether two paths name the same directory entry. Below a shared bind mount, the
// kernel lists each mount once for every path that leads to it.
func sameEntry(a, b string) bool {
	if a == b || filepath.Base(a) != filepath.Base(b) {
		return a == b
	}
	dirA, errA := os.Stat(filepath.Dir(a))
	dirB, errB := os.Stat(filepath.Dir(b))
	return errA == nil && errB == nil && os.SameFile(dirA, dirB)
}

func readOnly(on *mountinfo.Info) bool {
	return slices.Contains(strings.Split(on.Options, ","), "ro")
}

// mountpoint makes what a volume is mounted on: a directory, or a file for a device.
func mountpoint(at string, dir bool) error {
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

// bind has what is at from be seen at to as well, or undoes it.
func bind(from, to string, ro bool) error {
	if err := unix.Mount(from, to, "", unix.MS_BIND, ""); err != nil {
		return fmt.Errorf("bind %s to %s: %w", from, to, err)
	}
	if !ro {
		return nil
	}
	// A bind mount is made with the flags of the other one, which stay when they are repeated.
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

// unmount takes off all that is mounted on path.
func unmount(path string) error {
	for {
		on, err := top(path)
		if on == nil {
			return err
		}
		if err := unix.Unmount(path, unix.UMOUNT_NOFOLLOW); err != nil {
			return fmt.Errorf("unmount %s: %w", path, err)
		}
	}
}

var (
	set = map[string]uintptr{"ro": unix.MS_RDONLY, "nosuid": unix.MS_NOSUID, "nodev": unix.MS_NODEV, "noexec": unix.MS_NOEXEC, "sync": unix.MS_SYNCHRONOUS,
		"dirsync": unix.MS_DIRSYNC, "noatime": unix.MS_NOATIME, "nodiratime": unix.MS_NODIRATIME, "relatime": unix.MS_RELATIME, "strictatime": unix.MS_STRICTATIME, "lazytime": unix.MS_LAZYTIME,
		"nosymfollow": unix.MS_NOSYMFOLLOW, "iversion": unix.MS_I_VERSION, "silent": unix.MS_SILENT,
		"user": unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC, "users": unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC,
		"owner": unix.MS_NOSUID | unix.MS_NODEV, "group": unix.MS_NOSUID | unix.MS_NODEV}
	clear = map[string]uintptr{"rw": unix.MS_RDONLY, "suid": unix.MS_NOSUID, "dev": unix.MS_NODEV, "exec": unix.MS_NOEXEC, "async": unix.MS_SYNCHRONOUS,
		"atime": unix.MS_NOATIME, "diratime": unix.MS_NODIRATIME, "norelatime": unix.MS_RELATIME, "nostrictatime": unix.MS_STRICTATIME, "nolazytime": unix.MS_LAZYTIME, "defaults": 0,
		"symfollow": unix.MS_NOSYMFOLLOW, "noiversion": unix.MS_I_VERSION, "loud": unix.MS_SILENT}
	// fstabOnly are options that mount(8) keeps from the kernel, which would refuse them.
	fstabOnly = []string{"auto", "noauto", "nofail", "_netdev", "nouser", "nousers", "noowner", "nogroup"}
)

// mountOptions reads options as in mount(8): what is for the kernel, and what is for the file system.
func mountOptions(options []string, always string) (flags uintptr, data string, err error) {
	var rest []string
	for _, o := range strings.Split(strings.Join(append(slices.Clone(options), always), ","), ",") {
		o = strings.TrimSpace(o)
		f, on := set[o]
		c, off := clear[o]
		switch {
		case on:
			flags |= f
		case off:
			flags &^= c
		case o == "discard": // it would give away blocks that are reserved for the volume
		case o == "bind", o == "rbind", o == "remount", o == "loop", strings.HasPrefix(strings.ToLower(o), "x-mount."):
			return 0, "", disks.Errorf(disks.InvalidArgument, "mount option %q has no meaning for a volume of %s", o, disks.Driver)
		case slices.Contains(fstabOnly, o), strings.HasPrefix(o, "comment="), strings.HasPrefix(strings.ToLower(o), "x-"):
		case o != "" && !slices.Contains(rest, o):
			rest = append(rest, o)
		}
	}
	return flags, strings.Join(rest, ","), nil
}
