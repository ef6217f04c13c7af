package mounts

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// fuseConnections is where systemd mounts the kernel's control files of all FUSE mounts.
const fuseConnections = "/sys/fs/fuse/connections"

// FUSEConnection names the file that aborts a FUSE file system. It exists as long as any process uses the file system, so
// unlike a forced unmount, it also works after the last mount is gone. The zero value has nothing to abort.
type FUSEConnection struct {
	AbortFile string `json:"abortFile"`
	// Inode tells the file from that of a later mount, which can get the same name.
	Inode uint64 `json:"inode"`
}

// FUSEConnectionOf returns the connection of a FUSE mount. It does not access the mounted file system.
func FUSEConnectionOf(m *mountinfo.Info) (FUSEConnection, error) {
	if err := mountFUSEControl(); err != nil {
		return FUSEConnection{}, err
	}
	path := fmt.Sprintf("%s/%d/abort", fuseConnections, m.Minor)
	var st unix.Stat_t
	if err := unix.Stat(path, &st); err != nil {
		return FUSEConnection{}, fmt.Errorf("find the FUSE connection of %s: %w", m.Mountpoint, err)
	}
	return FUSEConnection{AbortFile: path, Inode: st.Ino}, nil
}

// mountFUSEControl mounts the control files where systemd has not, as in a container.
func mountFUSEControl() error {
	mounted, err := IsLocal(fuseConnections)
	if err != nil || mounted {
		return err
	}
	err = unix.Mount("fusectl", fuseConnections, "fusectl", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, "")
	if err != nil && !errors.Is(err, unix.EBUSY) { // Another caller may have been faster.
		return fmt.Errorf("mount %s: %w", fuseConnections, err)
	}
	return nil
}

// Abort fails all pending and later requests of the connection. It does nothing if the connection no longer exists.
func (c FUSEConnection) Abort() error {
	file, err := os.OpenFile(c.AbortFile, os.O_WRONLY, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer file.Close()
	var st unix.Stat_t
	if err := unix.Fstat(int(file.Fd()), &st); err != nil {
		return fmt.Errorf("stat %s: %w", c.AbortFile, err)
	}
	if st.Ino != c.Inode {
		return nil
	}
	_, err = file.WriteString("1")
	return err
}
