package lvm

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/tripod-cluster/tripod/api/disks"
)

// scratchSuffix names the temporary logical volume of extendZeroed. The name of a volume cannot contain "+".
const scratchSuffix = "+grow"

// Grow expands a volume. For a raw block volume outside a thin pool, it returns Aborted while the added space is being
// zeroed in the background, and the caller must retry.
func (p *Pool) Grow(ctx context.Context, name string, size, limit int64) (disks.Volume, error) {
	// Expansions lock the name of the temporary volume, so that a pod can open the volume itself during the zeroing.
	unlock, err := p.locks.Take(ctx, "zeroed for an expansion", "", volumePrefix+name+scratchSuffix)
	if err != nil {
		return disks.Volume{}, err
	}
	unlockVolume, err := p.locks.Take(ctx, "expanded", "", volumePrefix+name)
	if err != nil {
		unlock()
		return disks.Volume{}, err
	}
	if err := p.jobs.Outcome("", volumePrefix+name); err != nil {
		unlockVolume()
		unlock()
		return disks.Volume{}, err
	}
	p.spaceMu.Lock()
	v, added, err := p.planGrowth(ctx, name, size, limit)
	needsZeroing := added > 0 && v.fs == "" && !v.thin
	if added > 0 && !needsZeroing {
		err = p.extendLV(ctx, v)
	}
	p.spaceMu.Unlock()
	unlockVolume()
	if !needsZeroing {
		unlock()
		return v.toVolume(), err
	}
	return v.toVolume(), p.jobs.Run(ctx, "expanded", "", v.name, func(ctx context.Context) error {
		defer unlock()
		return p.extendZeroed(ctx, v, added)
	})
}

// freeFor returns the space that is available to v. A volume that was created before its pool was configured as thin
// still takes its space from the volume group.
func (s volumeGroupState) freeFor(v logicalVolume) int64 {
	if v.thin {
		return s.free
	}
	return s.groupFree
}

// planGrowth makes room for an expansion. It returns the volume with its new size, and the number of bytes to add.
func (p *Pool) planGrowth(ctx context.Context, name string, size, limit int64) (v logicalVolume, added int64, err error) {
	s, err := p.readVolumeGroupState(ctx)
	if err != nil {
		return v, 0, err
	}
	v, ok := s.findLV(volumePrefix + name)
	if !ok || v.incomplete {
		return v, 0, disks.Errorf(disks.NotFound, "pool %s has no volume %s", p.cfg.Name, name)
	}
	if limit > 0 && v.size > limit {
		return v, 0, disks.Errorf(disks.OutOfRange, "volume %s has %s, and volumes do not shrink", name, disks.Bytes(v.size))
	}
	if v.size >= size {
		return v, 0, nil
	}
	want, err := disks.Fit(size, limit, 0, s.extentSize)
	if err != nil || want%s.extentSize != 0 {
		return v, 0, errors.Join(err, disks.Errorf(disks.OutOfRange, "volumes of pool %s are multiples of %s", p.cfg.Name, disks.Bytes(s.extentSize)))
	}
	if err := p.makeRoom(ctx, s, v, want-v.size); err != nil {
		return v, 0, err
	}
	added, v.size = want-v.size, want
	return v, added, nil
}

// extendZeroed adds zeroed extents to a raw block volume. Free extents may hold the data of deleted volumes, and a
// running pod can use them as soon as lvextend returns. So they are zeroed in a temporary volume and then moved.
// The temporary volume is tagged as incomplete, so Keep removes it after a crash. The caller holds its lock.
func (p *Pool) extendZeroed(ctx context.Context, v logicalVolume, added int64) error {
	scratch := logicalVolume{name: v.name + scratchSuffix, size: added}
	if err := p.allocateLV(ctx, scratch, []string{"-W", "y", "-L", strconv.FormatInt(added, 10) + "b", p.cfg.Group}); err != nil {
		return err
	}
	extents, err := p.extentRanges(ctx, scratch.name)
	if err == nil {
		err = p.formatOrZero(ctx, scratch)
	}
	p.spaceMu.Lock()
	defer p.spaceMu.Unlock()
	if err := errors.Join(err, p.removeLV(context.WithoutCancel(ctx), scratch.name)); err != nil {
		return err
	}
	_, err = p.runLVM(ctx, append([]string{"lvextend", "-L", strconv.FormatInt(v.size, 10) + "b", p.path(v.name)}, extents...)...)
	return err
}

// extentRanges returns the physical extents of a logical volume, each range as DEVICE:FIRST-LAST.
func (p *Pool) extentRanges(ctx context.Context, name string) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, lvmReportTimeout)
	defer cancel()
	out, err := p.runLVM(ctx, "lvs", "--reportformat", "basic", "--noheadings", "-o", "seg_pe_ranges", p.path(name))
	ranges := strings.Fields(out)
	if err == nil && len(ranges) == 0 {
		err = fmt.Errorf("pool %s: lvs reports no extents for %s", p.cfg.Name, name)
	}
	return ranges, err
}
