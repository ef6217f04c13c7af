package disks

import (
	"context"
	"io"
	"time"
)

// Volume describes a volume in a pool.
type Volume struct {
	Name    string
	Size    int64  // in bytes
	FSType  string // empty for a raw block volume
	From    Source
	Created time.Time
	Owner   Owner
	// Blank is true if the volume was created empty and has never been written to. A pool that cannot prove this
	// reports false. It is also true while a restore into the volume is unfinished.
	Blank bool
	// Restoring is true while a restore into the volume is unfinished.
	Restoring bool
}

// Owner identifies the cluster and the PVC that a volume was created for. Either field may be empty.
type Owner struct {
	Cluster string `json:"cluster,omitempty"` // the UID of the cluster's kube-system namespace
	Claim   string `json:"claim,omitempty"`   // NAMESPACE/NAME
}

// Source names the snapshot or volume in the same pool that a volume was copied from. It is zero for a volume that was
// created empty.
type Source struct {
	Snapshot string `json:"snapshot,omitempty"`
	Volume   string `json:"volume,omitempty"`
}

// VolumeSpec describes a volume to be created.
type VolumeSpec struct {
	Name   string
	Size   int64 // minimum size in bytes; 0 means as small as possible
	Limit  int64 // maximum size in bytes; 0 means no limit
	FSType string
	From   Source
	Owner  Owner
}

// Snapshot describes a point-in-time copy of a volume.
type Snapshot struct {
	Name    string
	Volume  string
	Size    int64
	FSType  string // empty for a raw block volume
	Created time.Time
}

// Backend stores the volumes of one pool. Its methods are safe for concurrent use and idempotent, so they can be
// retried after a crash or a lost response: creating a volume that already matches the spec succeeds, and so does
// deleting a missing one. Errors carry a code (see CodeOf). Aborted means that an operation is in progress and the
// caller should retry.
type Backend interface {
	Trash

	// Pool returns the current status of the pool.
	Pool(context.Context) Pool
	// Keep performs maintenance: it repairs what a crash or another program left behind, and erases expired volumes in
	// the trash. It is called at startup and about once a minute.
	Keep(context.Context) error

	Volumes() ([]Volume, error)
	Volume(name string) (Volume, error)
	Create(context.Context, VolumeSpec) (Volume, error)
	// Delete erases a volume. It fails if the volume is in use.
	Delete(ctx context.Context, name string) error
	// DeleteUntouched is like Delete, but fails with AlreadyExists if the volume may have been written to since its
	// creation.
	DeleteUntouched(ctx context.Context, name string) error
	// Grow expands a volume, which may be in use, to at least size bytes and at most limit bytes. A limit of 0 means no
	// limit.
	Grow(ctx context.Context, name string, size, limit int64) (Volume, error)

	Snapshots() ([]Snapshot, error)
	Snapshot(name string) (Snapshot, error)
	// Snap creates a snapshot of a volume.
	Snap(ctx context.Context, name, volume string) (Snapshot, error)
	// Unsnap deletes a snapshot.
	Unsnap(ctx context.Context, name string) error

	// Open returns the block device of a volume.
	Open(ctx context.Context, name string) (Device, error)
	// Release undoes Device.Hold, so that the device exists only while it is open or mounted.
	Release(ctx context.Context, name string) error
}

// Device is the block device of a volume. It exists at least while it is open or mounted.
type Device interface {
	io.Closer
	io.ReaderAt
	Name() string // the device path
	Number() (major, minor uint32, err error)
	// Hold(true) keeps the device attached while it is neither open nor mounted, until Backend.Release is called.
	Hold(bool) error
	// Grow resizes the device to the current size of the volume.
	Grow() error
}
