package sitebackup

import (
	"context"
	"time"

	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// Method is how a volume was captured.
type Method string

// The methods.
const (
	MethodSnapshot Method = "snapshot"
	MethodCopy     Method = "copy" // The volume was copied while nothing could write to it.
	MethodLive     Method = "live" // See LiveCopyAnnotation.
)

// VolumeDriver gives a node access to the data of one CSI driver's volumes.
type VolumeDriver interface {
	// Capture captures all volumes at one instant, or none. The views have the order of the request. Nothing is frozen
	// when it returns.
	Capture(context.Context, CaptureRequest) (Capture, error)
	// Fill calls write with the directory or device of a new volume, and then flushes and releases it. It refuses a
	// volume to which anything but Fill has written. After a successful Fill, it returns nil without calling write.
	Fill(ctx context.Context, request FillRequest, write func(View) error) error
	// Recover thaws, unmounts and deletes what an earlier process left behind.
	Recover(context.Context) error
}

// SharedVolumeDriver is a VolumeDriver for volumes that belong to no node. The leader that sends a job grants the access to them.
type SharedVolumeDriver interface {
	VolumeDriver
	// WithLeader returns the driver for one job.
	WithLeader(hostapi.Target) VolumeDriver
}

// CaptureRequest names the volumes to capture together.
type CaptureRequest struct {
	Volumes []CaptureVolume
	// Cgroups are the cgroup directories of the pods that use the volumes. The driver pauses them only if it must.
	Cgroups       []string
	FreezeTimeout time.Duration
	// BeforeFreeze, if set, is called once after all slow preparation. Its error ends the capture.
	BeforeFreeze func(context.Context) error
	// AfterThaw, if set, is called once all data is captured, before the copies are flushed and mounted, which can take
	// long. It is not called if a view is live.
	AfterThaw func()
}

// CaptureVolume is a volume to capture.
type CaptureVolume struct {
	Handle string `json:"handle"`
	Live   bool   `json:"live,omitempty"`
	// Copy asks for a copy of the snapshot, because the node was denied files in an earlier one. Only CephFS needs that.
	Copy bool `json:"copy,omitempty"`
}

// FillRequest names the volume to fill.
type FillRequest struct {
	Handle string
	// SectorBytes is the sector size that a raw block volume keeps from then on, if its pool can choose one. 0 means any.
	SectorBytes int
}

// Capture holds read-only views until Release is called.
type Capture struct {
	Views   []View
	Time    time.Time
	Pause   time.Duration
	Release func(context.Context) error
}

// View is the data of a volume.
type View struct {
	// Path is a directory, which is the same for each capture of the volume. If Block is set, it is a device or file.
	Path  string
	Block bool
	// Bytes is the exact size of a raw block volume, or the used space of a file system.
	Bytes int64
	// SectorBytes is the logical sector size of a raw block volume, or 0 if it has none yet.
	SectorBytes int
	Method      Method
	// MountID is set if the volume's file system was mounted and frozen. Until the host restarts, no other mount has the
	// same ID. Between two views with the same ID, no write can have lost its update of the file's change time.
	MountID string
	// Check, if set, returns an error if the view has lost its content, as a snapshot does when it runs out of space.
	// What was read before such an error is not a backup.
	Check func(context.Context) error `json:"-"`
}
