// Package backuppool defines what backups and restores need from a storage pool in addition to disks.Backend.
package backuppool

import (
	"context"
	"os"
	"time"

	"github.com/tripod-cluster/tripod/api/disks"
)

// RuntimeDir holds the mounts of backups and restores. It is outside /run/noded, which systemd deletes when noded stops.
const RuntimeDir = "/run/noded-capture"

// Pool is a pool whose volumes can be backed up and restored.
type Pool interface {
	// LockSource keeps a volume from being opened, expanded or deleted.
	LockSource(ctx context.Context, name string) (Source, error)
	// BeginFill marks a new volume as being restored, erases what an earlier attempt wrote, and opens it. The device is
	// nil if the volume has been filled already. A raw block volume keeps sectorBytes, unless that is 0 or the pool cannot choose.
	BeginFill(ctx context.Context, name string, sectorBytes int) (disks.Volume, disks.Device, error)
	// FinishFill makes the volume available to pods. The caller has flushed its data.
	FinishFill(ctx context.Context, name string) error
}

// Source is a locked volume.
type Source struct {
	Volume disks.Volume
	// Device is open until Unlock is called. It is nil if nothing else has attached the volume.
	Device *os.File
	// SectorBytes is the sector size of a raw block volume that is not attached, or 0 if it has none yet.
	SectorBytes int
	// SelfFreezing means that Copy.Take freezes the file system itself, and may fail if it is frozen already.
	SelfFreezing bool
	// Snapshots means that Copy.Take copies no data.
	Snapshots bool
	// Reserve reserves space for a copy, and estimates the least time that Copy.Take needs.
	Reserve func(context.Context) (Copy, time.Duration, error)
	// Unlock may be called more than once.
	Unlock func()
}

// Copy is a temporary copy of a volume. The pool does not list it, and Backend.Keep deletes it after a crash.
type Copy interface {
	// Take captures the content of the source, which must still be locked.
	Take(context.Context) error
	// Open returns a device that can be mounted together with the source.
	Open(context.Context) (*os.File, error)
	// Check returns an error if the copy has lost its content since Take, as a snapshot does when it runs out of space.
	Check(context.Context) error
	Remove(context.Context) error
}

// FillState is the stored progress of a restore. It is empty for a volume that was not restored.
type FillState string

// The states.
const (
	FillStarted  FillState = "started"
	FillFinished FillState = "finished"
)

// CheckUsable rejects a volume whose data is incomplete.
func (s FillState) CheckUsable(name string) error {
	if s == FillStarted {
		return disks.Errorf(disks.FailedPrecondition, "the restore of volume %s has not finished: see `controld backup status`", name)
	}
	return nil
}

// CheckFillable rejects a volume that may hold data other than that of an unfinished restore.
func (s FillState) CheckFillable(name string, blank bool) error {
	if s != FillStarted && !blank {
		return disks.Errorf(disks.AlreadyExists, "volume %s may contain data, which a restore never overwrites: restore into a new PVC", name)
	}
	return nil
}

// NoSpaceError says that a pool cannot hold the temporary copy of a volume. Sizes are in bytes.
func NoSpaceError(pool string, need, free int64) error {
	return disks.Errorf(disks.ResourceExhausted, "pool %s has %s left, but the temporary copy for the backup needs %s: free space in the pool or enlarge it",
		pool, disks.Bytes(max(free, 0)), disks.Bytes(need))
}
