package restic

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// openBelow opens a path of any length below a directory. It follows no symbolic link and does not block, because a pod
// chooses the paths. The empty path is the directory itself. Errors are bare errnos.
func openBelow(dir *os.File, path string, flags int) (*os.File, error) {
	if len(path) >= unix.PathMax {
		end := strings.LastIndexByte(path[:unix.PathMax], '/')
		if end <= 0 {
			return nil, unix.ENAMETOOLONG
		}
		next, err := openBelow(dir, path[:end], unix.O_RDONLY|unix.O_DIRECTORY)
		if err != nil {
			return nil, err
		}
		defer next.Close()
		return openBelow(next, path[end+1:], flags)
	}
	how := &unix.OpenHow{Flags: uint64(flags | unix.O_CLOEXEC | unix.O_NONBLOCK), Resolve: unix.RESOLVE_BENEATH | unix.RESOLVE_NO_SYMLINKS}
	if flags&unix.O_CREAT != 0 {
		how.Mode = 0o600
	}
	for {
		fd, err := unix.Openat2(int(dir.Fd()), cmp.Or(path, "."), how)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil {
			return nil, err
		}
		return os.NewFile(uintptr(fd), shortenMiddle(path)), nil
	}
}

// openParent opens the directory that holds a path below root, and returns the name in it.
func openParent(root *os.File, path string) (parent *os.File, name string, err error) {
	end := strings.LastIndexByte(path, '/')
	if name = cmp.Or(path[end+1:], "."); name == ".." {
		return nil, "", unix.EXDEV
	}
	parent, err = openBelow(root, path[:max(end, 0)], unix.O_RDONLY|unix.O_DIRECTORY)
	return parent, name, err
}

// changeName calls change with the parent and the name of a path, and keeps the parent's modification time.
func changeName(root *os.File, path string, change func(parent *os.File, name string) error) error {
	parent, name, err := openParent(root, path)
	if err != nil {
		return err
	}
	defer parent.Close()
	return keepTimes(parent, func() error { return change(parent, name) })
}

// keepTimes undoes the effect of a successful change on a directory's times.
func keepTimes(dir *os.File, change func() error) error {
	var stat unix.Stat_t
	if err := unix.Fstat(int(dir.Fd()), &stat); err != nil {
		return err
	}
	if err := change(); err != nil {
		return err
	}
	return unix.UtimesNanoAt(int(dir.Fd()), ".", []unix.Timespec{stat.Atim, stat.Mtim}, 0)
}

func removeAll(parent *os.File, name string) error { return os.RemoveAll(pathBelow(parent, name)) }

// replaceWithLink replaces a file with a hard link to first.
func replaceWithLink(root *os.File, path, first string) error {
	firstParent, firstName, err := openParent(root, first)
	if err != nil {
		return err
	}
	defer firstParent.Close()
	return changeName(root, path, func(parent *os.File, name string) error {
		if err := unix.Unlinkat(int(parent.Fd()), name, 0); err != nil {
			return err
		}
		return unix.Linkat(int(firstParent.Fd()), firstName, int(parent.Fd()), name, 0)
	})
}

// pathBelow returns a short path for the system calls that take no directory descriptor. With the name "", it leads to the
// open file itself.
func pathBelow(dir *os.File, name string) string {
	return strings.TrimSuffix(fmt.Sprintf("/proc/self/fd/%d/%s", dir.Fd(), name), "/")
}

// literalPattern returns a pattern of restic's --exclude that matches only the absolute path.
var literalPattern = strings.NewReplacer(`\`, `\\`, `*`, `\*`, `?`, `\?`, `[`, `\[`).Replace
