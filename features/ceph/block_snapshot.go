package ceph

import (
	"context"
	"fmt"
	"slices"
	"syscall"

	"github.com/tripod-cluster/tripod/api/cephapi"
)

// maxImageSnapshots is below the 510 snapshots with which the kernel's client can map an image (RBD_MAX_SNAP_COUNT). The
// rest is for snapshots that are taken at the same time.
const maxImageSnapshots = 490

// imageSnapshot is a snapshot of an RBD image. Ceph never uses an ID twice in a pool, and never the ID 0.
type imageSnapshot struct {
	ID   uint64
	Name string
}

// listSnapshots returns none for an image whose removal was interrupted. rbd still lists such an image, but cannot open it.
func (p BlockPool) listSnapshots(ctx context.Context, image string) ([]imageSnapshot, error) {
	snapshots, err := query[[]imageSnapshot](ctx, p.Client, "rbd", "snap", "ls", image)
	return snapshots, except(syscall.ENOENT, err)
}

// volumeSnapshots returns the path of the image that holds the snapshots of a volume, or "", and those snapshots.
func (p BlockPool) volumeSnapshots(ctx context.Context, volume string) (image string, _ []imageSnapshot, _ error) {
	images, err := p.images(ctx, volume)
	if err != nil {
		return "", nil, err
	}
	i := slices.IndexFunc(images, func(image string) bool { return image == dataImage || image == deletedImage })
	if i < 0 {
		return "", nil, nil
	}
	image = p.path(volume, images[i])
	snapshots, err := p.listSnapshots(ctx, image)
	if err != nil {
		return "", nil, fmt.Errorf("list the snapshots of the volume %s: %w", volume, err)
	}
	return image, snapshots, nil
}

// findSnapshot returns the path of the image that holds the snapshots of s's volume, and the ID of s, or 0.
func (p BlockPool) findSnapshot(ctx context.Context, s Snapshot) (image string, id uint64, _ error) {
	if err := s.check(); err != nil {
		return "", 0, err
	}
	image, snapshots, err := p.volumeSnapshots(ctx, s.Volume)
	if err != nil {
		return "", 0, err
	}
	for _, found := range snapshots {
		if found.Name == s.Name {
			id = found.ID
		}
	}
	return image, id, nil
}

// copySnapshot fills an image in a volume's namespace. rbd does not protect the snapshot meanwhile, and would copy zeros
// after its deletion.
func (p BlockPool) copySnapshot(ctx context.Context, s Snapshot, volume, target string) error {
	image, id, err := p.findSnapshot(ctx, s)
	if err != nil {
		return err
	}
	if id == 0 {
		return snapshotNotFound(s)
	}
	if err := p.createNamespace(ctx, volume); err != nil {
		return err
	}
	if err := p.Client.rbd(ctx, "cp", "--no-progress", imageFeatures, image+"@"+s.Name, target); err != nil {
		return err
	}
	_, idNow, err := p.findSnapshot(ctx, s)
	if err != nil {
		return err
	}
	if idNow != id {
		return snapshotNotFound(s)
	}
	return nil
}

// CreateSnapshot implements Volumes.
func (p BlockPool) CreateSnapshot(ctx context.Context, s Snapshot) error {
	if err := s.check(); err != nil {
		return err
	}
	image, snapshots, err := p.volumeSnapshots(ctx, s.Volume)
	if err != nil || slices.ContainsFunc(snapshots, func(found imageSnapshot) bool { return found.Name == s.Name }) {
		return err
	}
	if image != p.path(s.Volume, dataImage) {
		return volumeError(s.Volume, ErrNotFound)
	}
	if len(snapshots) >= maxImageSnapshots {
		return fmt.Errorf("the volume %s has %d snapshots, and could not be mounted with many more: delete some", s.Volume, len(snapshots))
	}
	if err := p.rbdWithLock(ctx, s.Volume, image, "snap", "create", "--no-progress", image+"@"+s.Name); err != nil {
		return fmt.Errorf("create the snapshot %s: %w", s, err)
	}
	return nil
}

// DeleteSnapshot implements Volumes.
func (p BlockPool) DeleteSnapshot(ctx context.Context, s Snapshot) error {
	image, id, err := p.findSnapshot(ctx, s)
	if err != nil {
		return fmt.Errorf("delete the snapshot %s: %w", s, err)
	}
	if id != 0 {
		if err := cephapi.CheckDeletion(ctx); err != nil {
			return err
		}
		if err := p.rbdWithLock(ctx, s.Volume, image, "snap", "rm", "--no-progress", image+"@"+s.Name); err != nil {
			return fmt.Errorf("delete the snapshot %s: %w", s, err)
		}
	}
	if err := p.removeDeletedImage(ctx, s.Volume); err != nil {
		return fmt.Errorf("delete the snapshot %s: %w", s, err)
	}
	return nil
}
