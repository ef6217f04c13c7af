package nodeprobe

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/health"
)

const (
	volumeTimeout = 15 * time.Second
	// volumeFileSystem is the one that allows the smallest volume.
	volumeFileSystem = "ext4"
)

var errCleanupRunning = errors.New("noded has just started and is still checking the pool")

// probeVolumes tests each pool. A test is not cancelled with its request, so that it always deletes its volume.
func (p *Prober) probeVolumes() []health.Result {
	if len(p.cfg.Pools) == 0 {
		return []health.Result{health.CheckVolumes.Skip("the node has no storage pool")}
	}
	return health.Map(slices.Sorted(maps.Keys(p.cfg.Pools)), func(name string) health.Result {
		var err error
		select {
		case outcome := <-p.volumeProbes.DoChan(name, func() (any, error) { return nil, testPool(p.cfg.Pools[name]) }):
			err = outcome.Err
		case <-time.After(volumeTimeout):
			err = fmt.Errorf("the test did not finish within %v", volumeTimeout)
		}
		switch {
		case err == nil:
			return health.CheckVolumes.Pass("")
		case errors.Is(err, errCleanupRunning):
			return health.CheckVolumes.Skip(err.Error())
		case disks.CodeOf(err) == disks.ResourceExhausted:
			return health.CheckVolumes.Skip("the pool " + name + " has no room for another volume")
		}
		return health.CheckVolumes.Found(health.Newf(health.VolumeProbeFailed, p.cfg.Node, "the test volume in the pool %s failed: %v", name, err).WithSubject(name))
	})
}

// removeLeftoverVolumes works in the background, because a pool's disk may hang.
func (p *Prober) removeLeftoverVolumes(ctx context.Context) {
	for name, pool := range p.cfg.Pools {
		p.volumeProbes.DoChan(name, func() (any, error) {
			if err := deleteTestVolume(ctx, pool); err != nil {
				p.cfg.Log.Warn("cannot delete the test volume of an interrupted doctor probe", "pool", name, "err", err)
			}
			return nil, errCleanupRunning
		})
	}
}

func deleteTestVolume(ctx context.Context, pool disks.Backend) error {
	if _, err := pool.Volume(disks.ProbeVolume); err != nil {
		return nil // The volume does not exist, or the pool's status reports the error.
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	return pool.Delete(ctx, disks.ProbeVolume)
}

func testPool(pool disks.Backend) (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), volumeTimeout)
	defer cancel()
	defer func() { err = errors.Join(err, deleteTestVolume(context.Background(), pool)) }()
	if _, err := pool.Create(ctx, disks.VolumeSpec{Name: disks.ProbeVolume, FSType: volumeFileSystem}); err != nil {
		return err
	}
	device, err := pool.Open(ctx, disks.ProbeVolume)
	if err != nil {
		return err
	}
	defer device.Close()
	mount, err := mountDetached(device.Name())
	if err != nil {
		return fmt.Errorf("mount %s: %w", device.Name(), err)
	}
	defer mount.Close()
	return writeAndReadBack(fmt.Sprintf("/proc/self/fd/%d/probe", mount.Fd()))
}

// mountDetached mounts a device without a mount point. Closing the returned directory unmounts it.
func mountDetached(device string) (*os.File, error) {
	config, err := unix.Fsopen(volumeFileSystem, unix.FSOPEN_CLOEXEC)
	if err != nil {
		return nil, err
	}
	defer unix.Close(config)
	if err := unix.FsconfigSetString(config, "source", device); err != nil {
		return nil, err
	}
	if err := unix.FsconfigCreate(config); err != nil {
		return nil, err
	}
	fd, err := unix.Fsmount(config, unix.FSMOUNT_CLOEXEC, unix.MOUNT_ATTR_NODEV|unix.MOUNT_ATTR_NOEXEC|unix.MOUNT_ATTR_NOSUID)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), device), nil
}

func writeAndReadBack(path string) error {
	file, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_TRUNC|os.O_SYNC, 0o600)
	if err != nil {
		return err
	}
	defer file.Close()
	want := bytes.Repeat([]byte(rand.Text()), 2048)
	if _, err := file.Write(want); err != nil {
		return err
	}
	if err := unix.Fadvise(int(file.Fd()), 0, 0, unix.FADV_DONTNEED); err != nil {
		return fmt.Errorf("drop the test file from the page cache: %w", err)
	}
	got, err := os.ReadFile(path)
	if err == nil && !bytes.Equal(got, want) {
		err = errors.New("the data that was read differs from the data that was written")
	}
	return err
}
