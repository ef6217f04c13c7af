package ceph

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/tripod-cluster/tripod/api/cephapi"
)

// These are the images in a volume's namespace.
const (
	dataImage = "data"
	// deletedImage holds the snapshots of a deleted volume.
	deletedImage = "deleted"
	// partialPrefix begins the name of an unfinished copy. Each attempt has its own name, so that a deposed leader cannot
	// complete another's attempt.
	partialPrefix = "partial-"
)

// imageFeatures are supported by every kernel that can encrypt its traffic (5.11). The object map makes copying or deleting a sparse image quick.
const imageFeatures = "--image-feature=layering,exclusive-lock,object-map,fast-diff"

// BlockPool stores volumes as RBD images. Only one node at a time has access to a volume.
type BlockPool struct {
	Client Client
	Name   string
}

var _ Volumes = BlockPool{}

func (p BlockPool) path(volume, image string) string { return p.Name + "/" + volume + "/" + image }

// inMiB formats a size for rbd, rounded up to whole MiB.
func inMiB(size int64) string { return "--size=" + strconv.FormatInt((size-1)>>20+1, 10) + "M" }

type namespace struct{ Name string }

// images lists a volume's images. It uses the list of namespaces, because rbd returns the same error for a missing volume
// and for a missing pool.
func (p BlockPool) images(ctx context.Context, volume string) (images []string, err error) {
	if err := checkLocation(p.Name, volume); err != nil {
		return nil, err
	}
	namespaces, err := query[[]namespace](ctx, p.Client, "rbd", "namespace", "ls", "--pool="+p.Name)
	if err != nil {
		return nil, fmt.Errorf("look for the volume %s in the pool %s: %w", volume, p.Name, err)
	}
	if !slices.Contains(namespaces, namespace{volume}) {
		return nil, nil
	}
	images, err = query[[]string](ctx, p.Client, "rbd", "ls", "--pool="+p.Name, "--namespace="+volume)
	if err != nil {
		return nil, fmt.Errorf("look for the volume %s in the pool %s: %w", volume, p.Name, err)
	}
	return images, nil
}

// Create implements Volumes. It returns when a copy is complete.
func (p BlockPool) Create(ctx context.Context, volume string, size int64, from *Snapshot) error {
	if err := checkVolume(volume, size); err != nil {
		return err
	}
	images, err := p.images(ctx, volume)
	if err != nil {
		return err
	}
	if slices.Contains(images, deletedImage) {
		return fmt.Errorf("cannot create the volume %s, because a deleted volume of that name has snapshots: delete them, or use another name", volume)
	}
	if err := p.removePartialImages(ctx, volume, images); err != nil {
		return err
	}
	if !slices.Contains(images, dataImage) {
		if err := p.createImage(ctx, volume, size, from); err != nil {
			return fmt.Errorf("create the volume %s: %w", volume, err)
		}
	}
	return p.Expand(ctx, volume, size)
}

func (p BlockPool) createImage(ctx context.Context, volume string, size int64, from *Snapshot) error {
	partial := p.path(volume, partialPrefix+rand.Text())
	if err := p.createPartialImage(ctx, volume, partial, size, from); err != nil {
		return err
	}
	return p.Client.rbd(ctx, "rename", partial, p.path(volume, dataImage))
}

func (p BlockPool) createPartialImage(ctx context.Context, volume, partial string, size int64, from *Snapshot) error {
	if from != nil {
		return p.copySnapshot(ctx, *from, volume, partial)
	}
	if err := p.createNamespace(ctx, volume); err != nil {
		return err
	}
	return p.Client.rbd(ctx, "create", inMiB(size), imageFeatures, partial)
}

func (p BlockPool) createNamespace(ctx context.Context, volume string) error {
	return except(syscall.EEXIST, p.Client.rbd(ctx, "namespace", "create", p.Name+"/"+volume))
}

func (p BlockPool) removePartialImages(ctx context.Context, volume string, images []string) error {
	p.Client.CallTimeout = 0
	for _, image := range images {
		if !strings.HasPrefix(image, partialPrefix) {
			continue
		}
		err := except(syscall.ENOENT, p.Client.rbd(ctx, "rm", "--no-progress", p.path(volume, image)))
		if failedWith(err, syscall.EBUSY) { // Another process is copying, or has died less than 30 seconds ago.
			return volumeError(volume, ErrCopying)
		}
		if err != nil {
			return fmt.Errorf("remove an unfinished copy of the volume %s: %w", volume, err)
		}
	}
	return nil
}

// Size implements Volumes.
func (p BlockPool) Size(ctx context.Context, volume string) (int64, error) {
	images, err := p.images(ctx, volume)
	if err != nil {
		return 0, err
	}
	if !slices.Contains(images, dataImage) {
		return 0, volumeError(volume, ErrNotFound)
	}
	info, err := query[struct{ Size int64 }](ctx, p.Client, "rbd", "info", p.path(volume, dataImage))
	if err != nil {
		return 0, fmt.Errorf("read the size of the volume %s: %w", volume, err)
	}
	return info.Size, nil
}

// Expand implements Volumes.
func (p BlockPool) Expand(ctx context.Context, volume string, size int64) error {
	if current, err := p.Size(ctx, volume); err != nil || current >= size {
		return err
	}
	image := p.path(volume, dataImage)
	if err := p.rbdWithLock(ctx, volume, image, "resize", "--no-progress", inMiB(size), image); err != nil {
		return fmt.Errorf("expand the volume %s: %w", volume, err)
	}
	return nil
}

// Delete implements Volumes.
func (p BlockPool) Delete(ctx context.Context, volume string) error {
	images, err := p.images(ctx, volume)
	if err != nil {
		return err
	}
	if err := p.Client.checkUnused(ctx, volume); err != nil {
		return err
	}
	if err := p.removePartialImages(ctx, volume, images); err != nil {
		return err
	}
	if slices.Contains(images, dataImage) {
		if err := p.checkNotOpen(ctx, volume); err != nil {
			return err
		}
		if err := cephapi.CheckDeletion(ctx); err != nil {
			return err
		}
		if err := p.Client.rbd(ctx, "rename", p.path(volume, dataImage), p.path(volume, deletedImage)); err != nil {
			return fmt.Errorf("delete the volume %s: %w", volume, err)
		}
	}
	if err := p.removeDeletedImage(ctx, volume); err != nil {
		return fmt.Errorf("delete the volume %s: %w", volume, err)
	}
	return nil
}

// checkNotOpen finds clients that have no attachment, such as an administrator's mapping.
func (p BlockPool) checkNotOpen(ctx context.Context, volume string) error {
	status, err := query[struct{ Watchers []struct{ Address string } }](ctx, p.Client, "rbd", "status", p.path(volume, dataImage))
	if err != nil {
		return fmt.Errorf("list the clients of the volume %s: %w", volume, err)
	}
	if len(status.Watchers) > 0 {
		return fmt.Errorf("%w by the Ceph client %s", volumeError(volume, ErrInUse), status.Watchers[0].Address)
	}
	return nil
}

// removeDeletedImage frees the space of a deleted volume that no snapshot needs. It removes the namespace when it is empty.
func (p BlockPool) removeDeletedImage(ctx context.Context, volume string) error {
	p.Client.CallTimeout = 0
	images, err := p.images(ctx, volume)
	if err != nil || slices.ContainsFunc(images, func(image string) bool { return image != deletedImage }) {
		return err
	}
	if path := p.path(volume, deletedImage); len(images) > 0 {
		snapshots, err := p.listSnapshots(ctx, path)
		if err != nil {
			return err
		}
		if len(snapshots) > 0 { // rbd refuses to resize an image to its current size.
			return except(syscall.EINVAL, p.Client.rbd(ctx, "resize", "--no-progress", "--allow-shrink", "--size=0", path))
		}
		if err := p.Client.rbd(ctx, "rm", "--no-progress", path); err != nil {
			return err
		}
	}
	return except(syscall.ENOENT, p.Client.rbd(ctx, "namespace", "rm", p.Name+"/"+volume))
}
