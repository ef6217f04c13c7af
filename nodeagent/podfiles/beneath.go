package podfiles

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// OpenBeneath opens sub below root and creates missing directories. Path resolution cannot escape root.
func OpenBeneath(root, sub string, group *int64) (int, error) {
	rootFD, err := unix.Open(root, unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return -1, fmt.Errorf("open volume %s: %w", root, err)
	}
	defer unix.Close(rootFD)
	how := &unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC, Resolve: unix.RESOLVE_BENEATH | unix.RESOLVE_NO_MAGICLINKS}
	open := func(p string) (int, error) {
		for {
			fd, err := unix.Openat2(rootFD, p, how)
			if !errors.Is(err, unix.EAGAIN) && !errors.Is(err, unix.EINTR) { // a rename raced with the walk
				return fd, err
			}
		}
	}
	fd, err := open(sub)
	if err == nil {
		return fd, nil
	}
	if !errors.Is(err, unix.ENOENT) {
		return -1, fmt.Errorf("subPath %q: %w", sub, err)
	}
	created := "."
	for _, part := range strings.Split(sub, "/") {
		parent, err := open(created)
		if err != nil {
			return -1, fmt.Errorf("subPath %q: %w", sub, err)
		}
		err = unix.Mkdirat(parent, part, 0o755)
		if err == nil {
			err = inheritVolumeMode(rootFD, parent, part, group)
		} else if errors.Is(err, unix.EEXIST) {
			err = nil
		}
		unix.Close(parent)
		if err != nil {
			return -1, fmt.Errorf("create %s of subPath %q: %w", part, sub, err)
		}
		created = filepath.Join(created, part)
	}
	fd, err = open(sub)
	if err != nil {
		return -1, fmt.Errorf("subPath %q: %w", sub, err)
	}
	return fd, nil
}

// inheritVolumeMode gives a new directory the volume's mode and group, so that anyone who can write to the volume can
// write to it.
func inheritVolumeMode(rootFD, parent int, name string, group *int64) error {
	var st unix.Stat_t
	if err := unix.Fstat(rootFD, &st); err != nil {
		return err
	}
	return SetModeAndGroup(parent, name, st.Mode&0o7777, group)
}

// SetModeAndGroup sets the mode and group of a new directory. It does not follow symlinks, because a container may have
// replaced the directory with one. It ignores EPERM from chown, which NFS servers return when they squash root.
func SetModeAndGroup(parent int, name string, mode uint32, group *int64) error {
	fd, err := unix.Openat(parent, name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	if group != nil {
		if err := unix.Fchown(fd, -1, int(*group)); err != nil && !errors.Is(err, unix.EPERM) {
			return err
		}
	}
	return unix.Fchmod(fd, mode)
}
