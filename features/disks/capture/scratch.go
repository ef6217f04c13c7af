package capture

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/disks/backuppool"
	"github.com/tripod-cluster/tripod/features/disks/filesystem"
)

var _ sitebackup.ScratchFiller = (*Driver)(nil)

// FillScratch implements sitebackup.ScratchFiller. It uses the first permitted pool that can create the volume.
func (d *Driver) FillScratch(ctx context.Context, job sitebackup.RestoreJob, write, compare func(context.Context, sitebackup.View) error) error {
	spec := backuppool.ScratchSpec{Size: job.Scratch.Bytes, SectorBytes: job.Data.SectorBytes}
	if !job.Block {
		spec.FSType = cmp.Or(job.Scratch.FSType, mostCapableFileSystem())
	}
	var refusals []error
	for _, name := range slices.Sorted(maps.Keys(d.pools)) {
		pool, ok := d.pools[name].(backuppool.ScratchPool)
		if !ok || name != cmp.Or(job.Scratch.Pool, name) {
			continue
		}
		created := false
		err := pool.WithScratch(ctx, spec, func(ctx context.Context, device disks.Device) error {
			created = true
			return d.fillAndCompare(ctx, device, spec, write, compare)
		})
		if created {
			return err
		}
		refusals = append(refusals, err)
	}
	if len(refusals) == 0 {
		return fmt.Errorf("this node has no pool %s: see storage.pools in noded.yaml", cmp.Or(job.Scratch.Pool, "for a scratch volume"))
	}
	return errors.Join(refusals...)
}

// mostCapableFileSystem prefers xfs, because ext4 cannot hold all extended attributes of the others.
func mostCapableFileSystem() string {
	if filesystem.Usable("xfs") == nil {
		return "xfs"
	}
	return "ext4"
}

func (d *Driver) fillAndCompare(ctx context.Context, device disks.Device, spec backuppool.ScratchSpec, write, compare func(context.Context, sitebackup.View) error) (err error) {
	f, err := os.Open(device.Name())
	if err != nil {
		return err
	}
	defer f.Close()
	var view sitebackup.View
	fill := func(v sitebackup.View) error {
		view = v
		return write(ctx, view)
	}
	if spec.FSType == "" {
		err = fillDevice(f, spec.Size, fill)
	} else {
		err = fillFileSystem(device.Name(), d.mountPoint(sitebackup.ScratchDriver), spec.FSType, fill)
	}
	if err != nil {
		return err
	}
	if err := f.Sync(); err != nil {
		return err
	}
	_ = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED) // The comparison also works with cached data.
	if view.Block {
		return compare(ctx, view)
	}
	if err := mount(device.Name(), view.Path, spec.FSType, unix.MS_NOATIME, filesystem.Options(spec.FSType)); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, unmount(view.Path)) }()
	return compare(ctx, view)
}
