package discard

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/nodeagent/mounts"
)

const (
	// shutdownIoctl is EXT4_IOC_SHUTDOWN, which XFS knows as XFS_IOC_GOINGDOWN.
	shutdownIoctl = 0x8004587d
	// shutdownNoLogFlush writes neither data nor the journal.
	shutdownNoLogFlush = 2
	// cleanSyncTime is how long a sync may take before it is assumed to wait for the server.
	cleanSyncTime = time.Second
)

// mountHandle refers to one mount, whatever happens at its path. It keeps the mount busy.
type mountHandle struct {
	fd   int
	info *mountinfo.Info
}

// openMount returns a handle for a mount of the volume. It returns nil without an error if the volume is not mounted.
func openMount(v Volume) (*mountHandle, error) {
	host, err := ReadHost()
	if err != nil {
		return nil, err
	}
	var errs []error
	for _, m := range host.mountsOf(v) {
		fd, err := unix.Open(m.Mountpoint, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
		if err == nil {
			// After a concurrent unmount, the path leads to one of the host's own file systems.
			if slices.Contains(strings.Split(readAttribute("/proc/self/fdinfo", strconv.Itoa(fd)), "\n"), "mnt_id:\t"+strconv.Itoa(m.ID)) {
				return &mountHandle{fd, m}, nil
			}
			err = errors.Join(errors.New("another file system is mounted there"), unix.Close(fd))
		}
		errs = append(errs, fmt.Errorf("open %s: %w", m.Mountpoint, err))
	}
	return nil, errors.Join(errs...)
}

func (m *mountHandle) close()       { _ = unix.Close(m.fd) }
func (m *mountHandle) path() string { return "/proc/self/fd/" + strconv.Itoa(m.fd) }

// abortRequests fails the pending requests of an NFS, FUSE, SMB or Ceph file system. Only FUSE has a control file for that.
// For the others, a forced unmount does it first, and then gives up because the handle keeps the mount busy.
func (m *mountHandle) abortRequests() error {
	if isFUSE(m.info) {
		connection, err := mounts.FUSEConnectionOf(m.info) // The handle keeps the device number from being reused.
		if err != nil {
			return err
		}
		return connection.Abort()
	}
	if err := unix.Unmount(m.path(), unix.MNT_FORCE); err != nil && !errors.Is(err, unix.EBUSY) {
		return fmt.Errorf("abort the requests of %s: %w", m.info.Mountpoint, err)
	}
	return nil
}

// sync writes all dirty pages back and waits for them. It uses a remount with unchanged flags, because syncfs needs an
// open file, and opening one needs the NFS server.
func (m *mountHandle) sync() error {
	known := map[string]uintptr{
		"nosuid": unix.MS_NOSUID, "nodev": unix.MS_NODEV, "noexec": unix.MS_NOEXEC, "nosymfollow": unix.MS_NOSYMFOLLOW,
		"sync": unix.MS_SYNCHRONOUS, "lazytime": unix.MS_LAZYTIME,
	}
	options, flags := parseOptions(m.info.Options+","+m.info.VFSOptions), uintptr(unix.MS_REMOUNT)
	for name := range options {
		flags |= known[name]
	}
	err := unix.Mount("", m.path(), "", flags, "")
	if _, readOnly := options["ro"]; readOnly && err == nil { // Only this mount was read-only, not the file system.
		err = unix.Mount("", m.path(), "", flags|unix.MS_BIND|unix.MS_RDONLY, "")
	}
	if err != nil {
		return fmt.Errorf("remount %s: %w", m.info.Mountpoint, err)
	}
	return nil
}

// dropNFSWrites starts the writeback and fails its requests, upon which the client drops the pages. It returns nil only
// if the writeback ended by itself. With the server blocked, that proves that there was nothing to write.
func (v Volume) dropNFSWrites(ctx context.Context) error {
	mount, err := openMount(v)
	if err != nil {
		return err
	}
	if mount == nil {
		host, err := ReadHost()
		if err == nil && host.activeAfterUnmount(v) {
			return errStillActive
		}
		return err
	}
	defer mount.close()
	// Direct I/O and deferred deletions have requests but no dirty pages.
	if err := mount.abortRequests(); err != nil {
		return err
	}
	synced := make(chan error, 1)
	go func() { synced <- mount.sync() }()
	var pending error
	for wait := cleanSyncTime; ; wait = abortInterval {
		select {
		case err := <-synced:
			return errors.Join(err, pending)
		case <-ctx.Done():
			return errors.Join(ctx.Err(), <-synced) // The descriptor must stay open while sync uses its number.
		case <-time.After(wait):
			pending = errors.Join(errors.New("writes were still pending"), mount.abortRequests())
		}
	}
}

// shutDownFileSystem stops ext4 and XFS from issuing further writes and from retrying failed ones. Errors are ignored,
// because the proof of the discard is that the disk is gone.
func (v Volume) shutDownFileSystem() {
	// Once the disks are gone, the device number may belong to another volume.
	if v.Type != "ext4" && v.Type != "xfs" || !slices.ContainsFunc(v.Disks, exists) {
		return
	}
	mount, _ := openMount(v)
	if mount == nil {
		return
	}
	defer mount.close()
	if fd, err := unix.Open(mount.path(), unix.O_RDONLY|unix.O_CLOEXEC, 0); err == nil {
		_ = unix.IoctlSetPointerInt(fd, shutdownIoctl, shutdownNoLogFlush)
		_ = unix.Close(fd)
	}
}
