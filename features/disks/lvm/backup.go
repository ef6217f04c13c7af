package lvm

import (
	"context"
	"errors"
	"os"
	"strconv"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/features/disks/backuppool"
	"github.com/tripod-cluster/tripod/features/disks/filesystem"
)

var _ backuppool.Pool = (*Pool)(nil)

// backupSuffix names the temporary snapshot of a backup. It stays tagged as incomplete, so Keep removes it after a crash.
const backupSuffix = "+backup"

// LockSource locks a volume for a backup.
func (p *Pool) LockSource(ctx context.Context, name string) (_ backuppool.Source, err error) {
	unlock, err := p.locks.Take(ctx, "backed up", "", volumePrefix+name)
	if err != nil {
		return backuppool.Source{}, err
	}
	defer func() {
		if err != nil {
			unlock()
		}
	}()
	v, err := p.getLV(ctx, volumePrefix+name)
	if err != nil {
		return backuppool.Source{}, err
	}
	if err := v.fill.CheckUsable(name); err != nil {
		return backuppool.Source{}, err
	}
	d, err := p.openDevice(ctx, v.name)
	if err != nil {
		return backuppool.Source{}, err
	}
	c := &backupSnapshot{pool: p, source: v, name: snapshotPrefix + name + backupSuffix}
	return backuppool.Source{Volume: v.toVolume(), Device: d.File, SelfFreezing: true, Snapshots: true, Reserve: c.reserve,
		Unlock: sync.OnceFunc(func() { d.Close(); unlock() })}, nil
}

// backupSnapshot is a thin snapshot, or a copy-on-write snapshot of a volume outside a thin pool.
type backupSnapshot struct {
	pool     *Pool
	source   logicalVolume
	name     string
	reserved int64 // this snapshot's part of Pool.backupBytes
	unlock   func()
}

func (c *backupSnapshot) reserve(ctx context.Context) (_ backuppool.Copy, _ time.Duration, err error) {
	p := c.pool
	if c.unlock, err = p.locks.Take(ctx, "backed up", "", c.name); err != nil {
		return nil, 0, err
	}
	defer func() {
		if err != nil {
			c.unlock()
		}
	}()
	if err := c.removeIfPresent(ctx); err != nil {
		return nil, 0, err
	}
	p.spaceMu.Lock()
	defer p.spaceMu.Unlock()
	s, err := p.readVolumeGroupState(ctx)
	if err != nil {
		return nil, 0, err
	}
	need, free := c.source.size, s.freeFor(c.source)
	if !c.source.thin {
		// If this snapshot fills up, reading it fails and the volume is unharmed. So it may be smaller than the volume,
		// which leaves space for the pod's other volumes.
		need = (max(min(need, free/2), need/10)/s.extentSize + 1) * s.extentSize
	}
	if available := s.availableFor(c.source); need > available {
		return nil, 0, backuppool.NoSpaceError(p.cfg.Name, need, available)
	}
	if err := p.makeRoom(ctx, s, c.source, need); err != nil {
		return nil, 0, err
	}
	c.setReserved(need)
	return c, 0, nil
}

func (c *backupSnapshot) setReserved(bytes int64) {
	c.pool.backupBytes.Add(bytes - c.reserved)
	c.reserved = bytes
}

func (c *backupSnapshot) Take(ctx context.Context) error {
	defer c.setReserved(0)
	args := []string{"lvcreate", "-y", "-s", "-n", c.name, "--addtag", tagManaged, "--addtag", tagIncomplete}
	if !c.source.thin {
		args = append(args, "-L", strconv.FormatInt(c.reserved, 10)+"b")
	}
	_, err := c.pool.runLVM(ctx, append(args, c.pool.path(c.source.name))...)
	return err
}

func (c *backupSnapshot) Open(ctx context.Context) (*os.File, error) {
	d, err := c.pool.openDevice(ctx, c.name)
	if err != nil {
		return nil, err
	}
	if err := filesystem.CheckLogReplayed(c.source.fs, d); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	if err := filesystem.AssignNewUUID(ctx, c.source.fs, d.Name()); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d.File, nil
}

// Check leaves it to the reader to notice a snapshot that has filled up, because all its reads fail.
func (*backupSnapshot) Check(context.Context) error { return nil }

func (c *backupSnapshot) Remove(ctx context.Context) error {
	defer c.unlock()
	c.setReserved(0)
	return c.removeIfPresent(ctx)
}

func (c *backupSnapshot) removeIfPresent(ctx context.Context) error {
	s, err := c.pool.readVolumeGroupState(ctx)
	if _, ok := s.findLV(c.name); err != nil || !ok {
		return err
	}
	return c.pool.removeLV(ctx, c.name)
}
