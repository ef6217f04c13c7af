package images

import (
	"context"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/features/disks/backuppool"
	"github.com/tripod-cluster/tripod/features/disks/filesystem"
)

// BeginFill opens an empty volume for a restore. The device is nil if the volume has been filled already.
func (p *Pool) BeginFill(ctx context.Context, name string, sectorBytes int) (disks.Volume, disks.Device, error) {
	f, done, err := p.lockAndOpenImage(ctx, "restored", name)
	if err != nil {
		return disks.Volume{}, nil, err
	}
	defer done()
	m, size, err := p.readMetadataAndSize("volumes", name)
	v := m.toVolume(name, size)
	if err != nil || m.Fill == backuppool.FillFinished {
		return v, nil, err
	}
	if err := waitUntilDetached(ctx, name, f); err != nil {
		return v, nil, err
	}
	if m, _, err = p.readMetadataAndSize("volumes", name); err != nil { // The device may have written until now.
		return v, nil, err
	}
	if err := m.Fill.CheckFillable(name, m.toVolume(name, size).Blank); err != nil {
		return v, nil, err
	}
	if m.Fill == backuppool.FillStarted {
		if err := p.eraseImage(ctx, f.Name(), m, size); err != nil {
			return v, nil, fmt.Errorf("erase volume %s for a restore: %w", name, err)
		}
	}
	m.Fill = backuppool.FillStarted
	if m.FSType == "" && sectorBytes != 0 {
		m.SectorSize = sectorBytes
	}
	if err := writeMeta(p.path("volumes", name), m); err != nil {
		return v, nil, fmt.Errorf("prepare volume %s for a restore: %w", name, err)
	}
	d, err := p.attach(ctx, name, m)
	if err != nil {
		return v, nil, err
	}
	return v, d, nil
}

// eraseImage gives an image the content of a new volume.
func (p *Pool) eraseImage(ctx context.Context, path string, m imageMetadata, size int64) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := p.zeroAndReserve(f, m, size); err != nil {
		return err
	}
	if m.FSType == "" {
		return nil
	}
	return filesystem.Make(ctx, m.FSType, path, true)
}

// zeroAndReserve frees the image's blocks and reserves them again, before another volume can take the space.
func (p *Pool) zeroAndReserve(f *os.File, m imageMetadata, size int64) error {
	p.spaceMu.Lock()
	defer p.spaceMu.Unlock()
	if err := unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 0, size); err != nil {
		return err
	}
	return p.reserveHoles(f, m)
}

// FinishFill makes a restored volume available to pods.
func (p *Pool) FinishFill(ctx context.Context, name string) error {
	done, err := p.lockNameAndDir(ctx, "restored", "volumes", name)
	if err != nil {
		return err
	}
	defer done()
	m, _, err := p.readMetadataAndSize("volumes", name)
	if err != nil {
		return err
	}
	m.Fill, m.Written = backuppool.FillFinished, 0 // A volume that was restored to all zeros is not untouched either.
	return writeMeta(p.path("volumes", name), m)
}
