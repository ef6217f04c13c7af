package mounts

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// Bind recursively bind-mounts the file or directory source on target. If bidirectional is set, later mounts propagate
// in both directions. Otherwise they propagate only from source to target, and an unmount below target does not affect
// source.
func Bind(source, target string, bidirectional bool) error {
	if err := unix.Mount(source, target, "", unix.MS_BIND|unix.MS_REC, ""); err != nil || bidirectional {
		return err
	}
	// Make the mount a slave and then shared in a new peer group, because containerd requires shared mounts for
	// propagation into containers.
	for _, propagation := range []uintptr{unix.MS_SLAVE, unix.MS_SHARED} {
		if err := unix.Mount("", target, "", propagation|unix.MS_REC, ""); err != nil {
			return errors.Join(fmt.Errorf("set the mount propagation of %s: %w", target, err), Remove(target))
		}
	}
	return nil
}

// mountFlags holds the per-mount options. All other options belong to the file system and cannot be set on a bind
// mount.
var mountFlags = map[string]uintptr{
	"ro": unix.MS_RDONLY, "nosuid": unix.MS_NOSUID, "nodev": unix.MS_NODEV, "noexec": unix.MS_NOEXEC,
	"noatime": unix.MS_NOATIME, "nodiratime": unix.MS_NODIRATIME, "relatime": unix.MS_RELATIME, "nosymfollow": unix.MS_NOSYMFOLLOW,
}

// Restrict adds the per-mount flags in options to a bind mount's existing flags.
func Restrict(target string, options []string) error {
	var flags uintptr
	for o := range strings.SplitSeq(strings.Join(options, ","), ",") {
		flags |= mountFlags[strings.TrimSpace(o)]
	}
	flags &^= unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC // other options imply and override these
	for _, o := range Restrictions(options) {
		flags |= mountFlags[o]
	}
	if flags == 0 {
		return nil
	}
	current, err := currentFlags(target)
	if err != nil {
		return err
	}
	if err := unix.Mount("", target, "", unix.MS_REMOUNT|unix.MS_BIND|current|flags, ""); err != nil {
		return fmt.Errorf("mount options %q: %w", options, err)
	}
	return nil
}

// currentFlags returns the flags of the topmost mount on target that a remount would drop. It reads the mount table,
// because statfs waits for the server of a network file system.
func currentFlags(target string) (flags uintptr, _ error) {
	infos, err := Table(target)
	if err != nil {
		return 0, err
	}
	if len(infos) == 0 {
		return 0, fmt.Errorf("%s is not a mount point", target)
	}
	top := infos[0]
	for _, m := range infos {
		if len(m.Mountpoint) <= len(top.Mountpoint) { // A longer path is a submount.
			top = m
		}
	}
	for o := range strings.SplitSeq(top.Options, ",") {
		flags |= mountFlags[o]
	}
	return flags &^ unix.MS_RELATIME, nil
}

// Memory mounts a tmpfs on dir, unless dir is already a mount point. Swapping is disabled if the kernel supports that.
// size is the limit in bytes; 0 means half of the host's memory.
func Memory(dir string, size int64) error {
	mounted, err := IsLocal(dir)
	if err != nil || mounted {
		return err
	}
	opts := "mode=0777"
	if size > 0 {
		opts += ",size=" + strconv.FormatInt(size, 10)
	}
	// Secrets must not be swapped to disk. Linux supports noswap from version 6.4.
	err = unix.Mount("tmpfs", dir, "tmpfs", 0, opts+",noswap")
	if errors.Is(err, unix.EINVAL) {
		err = unix.Mount("tmpfs", dir, "tmpfs", 0, opts)
	}
	if err != nil {
		return fmt.Errorf("mount tmpfs on %s: %w", dir, err)
	}
	return nil
}

// ResizeMemory changes the size in bytes of a tmpfs that Memory has mounted. It does nothing if dir is not a mount point.
func ResizeMemory(dir string, size int64) error {
	mounted, err := IsLocal(dir)
	if err != nil || !mounted {
		return err
	}
	// Some kernels refuse a remount whose noswap option differs from that of the mount.
	opts := "size=" + strconv.FormatInt(size, 10)
	err = unix.Mount("", dir, "", unix.MS_REMOUNT, opts+",noswap")
	if errors.Is(err, unix.EINVAL) {
		err = unix.Mount("", dir, "", unix.MS_REMOUNT, opts)
	}
	if err == nil {
		return nil
	}
	var st unix.Statfs_t
	if unix.Statfs(dir, &st) == nil {
		if used := int64(st.Blocks-st.Bfree) * st.Bsize; used > size {
			return fmt.Errorf("cannot set its size (%d) below current usage (%d): delete files from it, or choose a larger size", size, used)
		}
	}
	return fmt.Errorf("resize the tmpfs on %s: %w", dir, err)
}

// ReadOnly reports whether dir is on a read-only mount.
func ReadOnly(dir string) bool {
	var st unix.Statfs_t
	return unix.Statfs(dir, &st) == nil && st.Flags&unix.MS_RDONLY != 0
}
