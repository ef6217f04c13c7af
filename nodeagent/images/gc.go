package images

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/distribution/reference"
	"golang.org/x/sys/unix"
	internalapi "k8s.io/cri-api/pkg/apis"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

const (
	gcAbove = 85 // default percent of the image file system in use at which removal begins
	gcBelow = 80 // default percent it is brought down to
	// gcEarlierForTrash is how far below the defaults both percentages stay while there are deleted volumes, whatever the
	// policy. Those are erased just below gcAbove, and unlike an image, they cannot be fetched again.
	gcEarlierForTrash = 5
)

// GCPolicy says when unused images are removed.
type GCPolicy struct {
	// Removal begins when HighPercent of the image file system is in use, and ends below LowPercent. If HighPercent is 0,
	// both have their defaults. If it is 100, the usage causes removal only to protect deleted volumes.
	HighPercent, LowPercent int
	// MaxAge, unless it is 0, is how long an image may stay unused, however much space is free.
	MaxAge time.Duration
}

// Collector removes images that nobody uses when the disk fills up.
type Collector struct {
	Images internalapi.ImageManagerService
	Policy GCPolicy
	// VolumeSpace returns the bytes of a directory's file system that are reserved for persistent volumes.
	// The percentages refer to the rest. nil: none.
	VolumeSpace func(dir string) uint64
	// TrashSpace, if set, returns the part of VolumeSpace that deleted volumes occupy.
	TrashSpace func(dir string) uint64

	mu    sync.Mutex
	there map[string]bool // IDs, at the last call; nil: there was none
	// unusedSince has the time of the first call that found an image unused, by ID. A restart of noded resets it.
	unusedSince map[string]time.Time
	usage       func(path string) (capacity, used uint64, err error)
}

// Collect removes images that no container uses and keep does not have by a name
// or ID, the largest first, when the image file system is fuller than the policy allows,
// and those that were unused for the policy's MaxAge. One that is new since the last call stays: it may be on its way
// from an archive, or to a container that is about to be made. It returns how many it removed.
func (c *Collector) Collect(ctx context.Context, containers []*runtimeapi.Container, keep map[string]bool) (int, error) {
	return c.collect(ctx, containers, keep, false)
}

// CollectAll is Collect however full the disk is, and spares no new image: keep must have all that are on their way.
func (c *Collector) CollectAll(ctx context.Context, containers []*runtimeapi.Container, keep map[string]bool) (int, error) {
	return c.collect(ctx, containers, keep, true)
}

func (c *Collector) collect(ctx context.Context, containers []*runtimeapi.Container, keep map[string]bool, all bool) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	svc := c.Images
	list, err := svc.ListImages(ctx, nil)
	if err != nil {
		return 0, fmt.Errorf("list images: %w", err)
	}
	before := c.there
	c.there = make(map[string]bool, len(list))
	for _, im := range list {
		c.there[im.Id] = true
	}
	unused := garbage(list, containers, keep)
	expired := c.updateAges(unused)
	unused = slices.DeleteFunc(unused, func(im *runtimeapi.Image) bool { return !all && !before[im.Id] })
	info, err := svc.ImageFsInfo(ctx)
	if err != nil {
		return 0, fmt.Errorf("image file system: %w", err)
	}
	if len(info.ImageFilesystems) == 0 {
		return 0, nil
	}
	mount := info.ImageFilesystems[0].GetFsId().GetMountpoint()
	if c.usage == nil {
		c.usage = usage
	}
	capacity, used, err := c.usage(mount)
	if err != nil {
		return 0, fmt.Errorf("image file system %s: %w", mount, err)
	}
	if c.VolumeSpace != nil {
		volumes := min(c.VolumeSpace(mount), used)
		capacity, used = capacity-volumes, used-volumes
	}
	removed := 0
	var errs []error
	remove := func(im *runtimeapi.Image) {
		if err := svc.RemoveImage(ctx, &runtimeapi.ImageSpec{Image: im.Id}); err != nil {
			errs = append(errs, fmt.Errorf("remove image %s: %w", im.Id, err))
			return // One image that cannot be removed must not keep the disk full.
		}
		removed++
		used -= min(used, im.Size)
	}
	var rest []*runtimeapi.Image
	for _, im := range unused {
		if all || expired[im.Id] {
			remove(im)
		} else {
			rest = append(rest, im)
		}
	}
	above, below := c.thresholds(mount)
	if above == 100 || capacity == 0 || used*100 < capacity*above {
		return removed, errors.Join(errs...)
	}
	for _, im := range rest {
		if used*100 < capacity*below {
			break
		}
		remove(im)
	}
	return removed, errors.Join(errs...)
}

// thresholds returns the percentages of a file system at which removal begins and ends.
func (c *Collector) thresholds(mount string) (above, below uint64) {
	above, below = uint64(c.Policy.HighPercent), uint64(c.Policy.LowPercent)
	if above == 0 {
		above, below = gcAbove, gcBelow
	}
	if c.TrashSpace != nil && c.TrashSpace(mount) > 0 {
		return min(above, gcAbove-gcEarlierForTrash), min(below, gcBelow-gcEarlierForTrash)
	}
	return above, below
}

// updateAges records which images are unused now, and returns the IDs of those that have been so for the policy's MaxAge.
func (c *Collector) updateAges(unused []*runtimeapi.Image) map[string]bool {
	if c.Policy.MaxAge == 0 {
		return nil
	}
	now, previous, expired := time.Now(), c.unusedSince, map[string]bool{}
	c.unusedSince = make(map[string]time.Time, len(unused))
	for _, im := range unused {
		since, known := previous[im.Id]
		if !known {
			since = now
		}
		c.unusedSince[im.Id], expired[im.Id] = since, now.Sub(since) >= c.Policy.MaxAge
	}
	return expired
}

// garbage are the images that may go, the largest first.
func garbage(list []*runtimeapi.Image, containers []*runtimeapi.Container, keep map[string]bool) []*runtimeapi.Image {
	used := map[string]bool{}
	for _, c := range containers {
		used[c.ImageRef], used[c.ImageId], used[c.GetImage().GetImage()] = true, true, true
	}
	var out []*runtimeapi.Image
	for _, im := range list {
		if im.Pinned || used[im.Id] || keep[im.Id] || slices.ContainsFunc(im.RepoTags, func(t string) bool { return keep[t] || used[t] }) ||
			slices.ContainsFunc(im.RepoDigests, func(d string) bool { return keep[d] || used[d] }) {
			continue
		}
		out = append(out, im)
	}
	slices.SortFunc(out, func(a, b *runtimeapi.Image) int { return cmp.Compare(b.Size, a.Size) })
	return out
}

// NameOf is the name by which the runtime lists an image that a pod names; it is the
// pod's own word where it cannot be read.
func NameOf(image string) string {
	named, err := reference.ParseDockerRef(image)
	if err != nil {
		return image
	}
	return named.String()
}

func usage(path string) (capacity, used uint64, err error) {
	var st unix.Statfs_t
	if err := unix.Statfs(path, &st); err != nil {
		return 0, 0, err
	}
	bs := uint64(st.Bsize)
	return st.Blocks * bs, (st.Blocks - st.Bavail) * bs, nil
}
