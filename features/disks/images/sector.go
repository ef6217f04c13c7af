package images

import (
	"context"
	"fmt"
	"os"

	"github.com/tripod-cluster/tripod/features/disks/loop"
)

// sectorSize returns the sector size for the device of a volume whose file is f; 0 lets the kernel choose.
//
// The file systems that the pool creates work with any sector size, but the data that a pod writes to a raw block
// volume may depend on it. The kernel's choice varies with the disk and with whether the file shares blocks, so the
// size is recorded when a raw block volume is first opened.
func (p *Pool) sectorSize(ctx context.Context, name string, m imageMetadata, f *os.File) (int, error) {
	if m.FSType != "" || m.SectorSize != 0 {
		return m.SectorSize, nil
	}
	d, err := loop.Find(f) // the volume may have been attached by a version that recorded no sector size
	if err != nil {
		return 0, err
	}
	if d == nil {
		if d, err = p.scratchDevice(ctx); err != nil {
			p.cfg.Log.Warn("cannot determine the sector size of a raw volume; the kernel chooses it", "volume", name, "err", err)
			return 0, nil // a full or read-only disk must not keep pods from their data
		}
	}
	defer d.Close()
	if m.SectorSize, err = d.SectorSize(); err != nil {
		return 0, err
	}
	if err := writeMeta(p.path("volumes", name), m); err != nil {
		p.cfg.Log.Warn("cannot record the sector size of a raw volume", "volume", name, "err", err)
	}
	return m.SectorSize, nil
}

// scratchDevice attaches a temporary file in the pool, to learn the sector size of a file without shared blocks.
func (p *Pool) scratchDevice(ctx context.Context) (*loop.Device, error) {
	f, err := os.CreateTemp(p.cfg.Dir, ".new-try-*")
	if err != nil {
		return nil, err
	}
	defer func() {
		_ = os.Remove(f.Name()) // Keep removes it otherwise
		_ = f.Close()
	}()
	disableCopyOnWrite(f)
	if err := f.Truncate(sizeUnit); err != nil {
		return nil, fmt.Errorf("size %s: %w", f.Name(), err)
	}
	return loop.Attach(ctx, f, func(*loop.Device) error { return nil })
}
