package lvm

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/features/disks/backuppool"
	"github.com/tripod-cluster/tripod/features/disks/filesystem"
)

// testRestoreSuffix names a scratch volume. Like the snapshot of a backup, it stays tagged as incomplete, so the pool does
// not list it, and Keep removes it after a crash.
const testRestoreSuffix = "+test" + backupSuffix

var _ backuppool.ScratchPool = (*Pool)(nil)

// WithScratch implements backuppool.ScratchPool. The sector size is that of the pool's disks.
func (p *Pool) WithScratch(ctx context.Context, spec backuppool.ScratchSpec, use func(context.Context, disks.Device) error) (err error) {
	v := logicalVolume{name: p.scratchName(), fs: spec.FSType, thin: p.cfg.Thin != ""}
	unlock, err := p.locks.Take(ctx, "restored", "", v.name)
	if err != nil {
		return err
	}
	defer unlock()
	ctx, erase, err := p.allocateScratch(ctx, &v, spec.Size)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, erase()) }()
	if err := p.formatOrZero(ctx, v); err != nil {
		return err
	}
	device, err := p.openDevice(ctx, v.name)
	if err != nil {
		return err
	}
	defer device.Close()
	return use(ctx, device)
}

// allocateScratch creates the logical volume, and sets its size.
func (p *Pool) allocateScratch(ctx context.Context, v *logicalVolume, size int64) (_ context.Context, erase func() error, err error) {
	p.spaceMu.Lock()
	defer p.spaceMu.Unlock()
	if err := p.tagVolumeGroupWithHost(ctx); err != nil {
		return nil, nil, err
	}
	if err := p.removeScratch(ctx); err != nil {
		return nil, nil, err
	}
	s, err := p.readVolumeGroupState(ctx)
	if err != nil {
		return nil, nil, err
	}
	if s.zeroingDisabled {
		return nil, nil, disks.Errorf(disks.FailedPrecondition, "pool %s does not zero its blocks: run `lvchange --zero y %s`", p.cfg.Name, p.path(p.cfg.Thin))
	}
	if v.size, err = disks.Fit(size, 0, filesystem.Smallest(v.fs), s.extentSize); err != nil {
		return nil, nil, err
	}
	if err := backuppool.CheckScratchFits(p.cfg.Name, v.size, s.freeFor(*v)); err != nil {
		return nil, nil, err
	}
	ctx, release, err := p.scratch.Occupy(ctx)
	if err != nil {
		return nil, nil, err
	}
	erase = func() error {
		defer release()
		return p.removeScratch(ctx)
	}
	bytes := strconv.FormatInt(v.size, 10) + "b"
	args := []string{"-W", "y", "-L", bytes, p.cfg.Group}
	if v.thin {
		args = []string{"-V", bytes, "--thinpool", p.cfg.Thin, p.cfg.Group}
	}
	// A cancelled lvcreate would continue, and could create the volume after its removal.
	if _, err := p.runLVM(context.WithoutCancel(ctx), append(append([]string{"lvcreate", "-y", "-n", v.name}, v.tags()...), args...)...); err != nil {
		return nil, nil, errors.Join(err, erase())
	}
	return ctx, erase, nil
}

func (p *Pool) scratchName() string { return snapshotPrefix + p.cfg.Name + testRestoreSuffix }

// evictScratch frees the space of the scratch volume, also if a crash has left it. The caller holds spaceMu.
func (p *Pool) evictScratch(ctx context.Context) error {
	if _, err := p.scratch.Evict(); err != nil {
		return err
	}
	return p.removeScratch(ctx)
}

// removeScratch also works after ctx has ended.
func (p *Pool) removeScratch(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
	defer cancel()
	s, err := p.readVolumeGroupState(ctx)
	if _, exists := s.findLV(p.scratchName()); err != nil || !exists {
		return err
	}
	return p.removeLV(ctx, p.scratchName())
}

// scratchFor returns the size of the pool's scratch volume, if v can use its space.
func (s volumeGroupState) scratchFor(v logicalVolume) int64 {
	for _, other := range s.lvs {
		if strings.HasSuffix(other.name, testRestoreSuffix) && !other.inOtherPool && other.thin == v.thin {
			return other.size
		}
	}
	return 0
}
