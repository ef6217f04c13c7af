package images

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/features/disks/backuppool"
	"github.com/tripod-cluster/tripod/features/disks/filesystem"
	"github.com/tripod-cluster/tripod/features/disks/loop"
)

// scratchDirPrefix makes a scratch volume look like one that is being erased. Its space therefore counts as free, also for
// the eviction of pods, and Keep removes it after a crash.
const scratchDirPrefix = ".gone-scratch-"

var _ backuppool.ScratchPool = (*Pool)(nil)

// scratchSlots has the slot of each pool's directory, because the eviction of pods frees space through a Pool of its own.
var scratchSlots sync.Map

func (p *Pool) scratchSlot() *backuppool.ScratchSlot {
	slot, _ := scratchSlots.LoadOrStore(p.cfg.Dir, new(backuppool.ScratchSlot))
	return slot.(*backuppool.ScratchSlot)
}

// WithScratch implements backuppool.ScratchPool.
func (p *Pool) WithScratch(ctx context.Context, spec backuppool.ScratchSpec, use func(context.Context, disks.Device) error) (err error) {
	size, err := disks.Fit(spec.Size, 0, filesystem.Smallest(spec.FSType), sizeUnit)
	if err != nil {
		return err
	}
	lock, err := p.lockDir()
	if err != nil {
		return err
	}
	defer lock.unlock()
	ctx, image, erase, err := p.allocateScratch(ctx, size)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, erase()) }()
	if spec.FSType != "" {
		if err := filesystem.Make(ctx, spec.FSType, image.Name(), true); err != nil {
			return err
		}
	}
	device, err := loop.AttachWithSectorSize(ctx, image, spec.SectorBytes, func(*loop.Device) error { return nil })
	if err != nil {
		return fmt.Errorf("attach the scratch volume: %w", err)
	}
	defer device.Close()
	return use(ctx, device)
}

// allocateScratch reserves all blocks, even in an overcommitted pool, so that the restore cannot fill the disk.
func (p *Pool) allocateScratch(ctx context.Context, size int64) (_ context.Context, image *os.File, closeAndErase func() error, err error) {
	p.spaceMu.Lock()
	defer p.spaceMu.Unlock()
	s, err := p.computeSpace()
	if err != nil {
		return nil, nil, nil, err
	}
	free := s.diskAvailable - s.bytesReservedForHost - s.bytesForWrites() - p.backupBytes.Load()
	if err := backuppool.CheckScratchFits(p.cfg.Name, size, free); err != nil {
		return nil, nil, nil, err
	}
	ctx, release, err := p.scratchSlot().Occupy(ctx)
	if err != nil {
		return nil, nil, nil, err
	}
	dir := p.path(scratchDirPrefix + rand.Text())
	erase := func() error {
		defer release()
		return p.eraseImageDir(dir)
	}
	if image, err = p.createScratchImage(dir, size); err != nil {
		return nil, nil, nil, errors.Join(err, erase())
	}
	return ctx, image, func() error { return errors.Join(image.Close(), erase()) }, nil
}

func (p *Pool) createScratchImage(dir string, size int64) (*os.File, error) {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	image, err := os.OpenFile(filepath.Join(dir, "disk"), os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	disableCopyOnWrite(image)
	if err := p.extendFile(image, 0, size, false); err != nil {
		return nil, errors.Join(err, image.Close())
	}
	return image, nil
}

// spaceAfterEviction measures the pool's space. If that is not enough, it first evicts the scratch volume.
func (p *Pool) spaceAfterEviction(isEnough func(poolSpace) bool) (poolSpace, error) {
	dirs, err := filepath.Glob(p.path(scratchDirPrefix + "*")) // The volume may end by itself during the measurement.
	if err != nil {
		return poolSpace{}, err
	}
	s, err := p.computeSpace()
	if err != nil || isEnough(s) {
		return s, err
	}
	evicted, err := p.scratchSlot().Evict()
	if err != nil || !evicted && len(dirs) == 0 {
		return s, err
	}
	for _, dir := range dirs { // Keep may not yet have removed what a crash has left.
		if err := p.eraseImageDir(dir); err != nil {
			return s, err
		}
	}
	p.awaitFreedBlocks()
	return p.computeSpace()
}
