// Package capture gives backups a crash-consistent view of local volumes, and fills new volumes during a restore.
//
// A directory pool captures a volume with a reflink or a device-mapper snapshot, or else by copying its data, while its
// file system is frozen. LVM takes a snapshot and freezes the file system itself. The pods' containers are paused where
// file systems cannot be frozen together: for raw block volumes, and for an LVM volume or a busy one (flush.go) that is
// captured with other volumes.
package capture

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/disks/backuppool"
	"github.com/tripod-cluster/tripod/features/disks/freeze"
)

// Driver implements sitebackup.VolumeDriver for the pools of one host.
type Driver struct {
	pools        map[string]disks.Backend
	dir          string
	systemdScope bool
	log          *slog.Logger
	locks        disks.NameLocks // A volume has one mount point, so it has one capture or fill at a time.
}

var _ sitebackup.VolumeDriver = (*Driver)(nil)

// New returns a driver for the pools. The program must call RunFreezeProcessIfRequested.
func New(pools map[string]disks.Backend, log *slog.Logger) *Driver {
	_, err := os.Stat("/run/systemd/system")
	return &Driver{pools: pools, dir: backuppool.RuntimeDir, systemdScope: err == nil, log: log}
}

// RunFreezeProcessIfRequested belongs at the start of main. It does not return if a Driver has started this program to
// freeze volumes.
func RunFreezeProcessIfRequested() { freeze.RunIfRequested() }

func (d *Driver) resolve(handle string) (backuppool.Pool, string, error) {
	poolName, name, err := disks.ParseHandle(handle)
	if err != nil {
		return nil, "", err
	}
	pool, ok := d.pools[poolName].(backuppool.Pool)
	if !ok {
		return nil, "", fmt.Errorf("this node has no pool %s: see storage.pools in noded.yaml", poolName)
	}
	return pool, name, nil
}

// Recover thaws and unmounts what an earlier process left behind. The pools' maintenance deletes its copies. No capture
// or fill may be running.
func (d *Driver) Recover(context.Context) error {
	thawErr := freeze.Recover(d.dir)
	mounts, err := filepath.Glob(d.mountPoint("*"))
	for _, path := range mounts {
		err = errors.Join(err, unmount(path))
	}
	return errors.Join(thawErr, err)
}

// mountPoint is unique, because the name of a pool has no underscore.
func (d *Driver) mountPoint(handle string) string {
	return filepath.Join(d.dir, "mounts", strings.ReplaceAll(handle, "/", "_"))
}

const restrictedMount = unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC

func mount(source, path, fsType string, flags uintptr, options string) error {
	if err := os.MkdirAll(path, 0o700); err != nil {
		return err
	}
	if err := unix.Mount(source, path, fsType, flags|restrictedMount, options); err != nil {
		os.Remove(path)
		return fmt.Errorf("mount %s on %s: %w; see the kernel log: `journalctl -k`", source, path, err)
	}
	return nil
}

// unmount also removes the mount point, which detaches the mount in every namespace that has inherited it.
func unmount(path string) error {
	err := unix.Unmount(path, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW)
	if err != nil && !errors.Is(err, unix.EINVAL) {
		return fmt.Errorf("unmount %s: %w", path, err)
	}
	return os.Remove(path)
}
