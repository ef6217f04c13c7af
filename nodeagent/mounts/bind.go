package mounts

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// Bind mounts the file or directory source, with all that is mounted below it, on
// target. What is mounted later on either side reaches the other only if back is
// set, as a Bidirectional mount of a container wants it; otherwise it reaches the
// target alone, and nobody who unmounts there unmounts the source's.
func Bind(source, target string, back bool) error {
	if err := unix.Mount(source, target, "", unix.MS_BIND|unix.MS_REC, ""); err != nil || back {
		return err
	}
	// Shared again, with its own copies: containerd wants that of what is handed on into containers.
	for _, how := range []uintptr{unix.MS_SLAVE, unix.MS_SHARED} {
		if err := unix.Mount("", target, "", how|unix.MS_REC, ""); err != nil {
			return errors.Join(fmt.Errorf("take %s apart from its source: %w", target, err), Remove(target))
		}
	}
	return nil
}

// mountFlags are the options that each mount of a file system has for itself. Others are
// of the file system, and for whoever mounts that.
var mountFlags = map[string]uintptr{
	"ro": unix.MS_RDONLY, "nosuid": unix.MS_NOSUID, "nodev": unix.MS_NODEV, "noexec": unix.MS_NOEXEC,
	"noatime": unix.MS_NOATIME, "nodiratime": unix.MS_NODIRATIME, "relatime": unix.MS_RELATIME, "nosymfollow": unix.MS_NOSYMFOLLOW,
}

// Restrict gives a bind mount the flags among options, beside those that it has.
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
	var st unix.Statfs_t
	if err := unix.Statfs(target, &st); err != nil {
		return err
	}
	// What statfs calls ST_… are the same bits, but for relatime's.
	have := uintptr(st.Flags) & (unix.MS_RDONLY | unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC | unix.MS_NOATIME | unix.MS_NODIRATIME)
	if err := unix.Mount("", target, "", unix.MS_REMOUNT|unix.MS_BIND|have|flags, ""); err != nil {
		return fmt.Errorf("mount options %q: %w", options, err)
	}
	return nil
}

// Memory mounts a file system in memory on a directory, unless something is mounted
// there. Its files are kept from swap where the kernel can. size is the most that they
// take, in bytes; 0: half of the memory.
func Memory(dir string, size int64) error {
	// Each pod's token comes here at each refresh, and the mount table grows with the pods. This directory answers at once.
	var st unix.Statx_t
	if unix.Statx(unix.AT_FDCWD, dir, 0, 0, &st) == nil && st.Attributes&unix.STATX_ATTR_MOUNT_ROOT != 0 {
		return nil
	}
	mounted, err := Is(dir)
	if err != nil || mounted {
		return err
	}
	opts := "mode=0777"
	if size > 0 {
		opts += ",size=" + strconv.FormatInt(size, 10)
	}
	// Secrets are not for the disk. Linux before 6.4 does not know how to keep them from swap.
	err = unix.Mount("tmpfs", dir, "tmpfs", 0, opts+",noswap")
	if errors.Is(err, unix.EINVAL) {
		err = unix.Mount("tmpfs", dir, "tmpfs", 0, opts)
	}
	if err != nil {
		return fmt.Errorf("mount tmpfs on %s: %w", dir, err)
	}
	return nil
}

// ReadOnly says whether path is on a read-only mount.
func ReadOnly(dir string) bool {
	var st unix.Statfs_t
	return unix.Statfs(dir, &st) == nil && st.Flags&unix.MS_RDONLY != 0
}
