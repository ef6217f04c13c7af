package sitebackup

import (
	"errors"
	"time"
)

// A node sends a JobEvent every EventInterval. The leader gives up a job after EventTimeout without one.
const (
	EventInterval = time.Second
	EventTimeout  = time.Minute
)

// ErrDisturbed marks the failure of a capture during which a pod started, stopped or moved. The leader repeats such a job
// a few times. The text is the advice that ends the message.
var ErrDisturbed = errors.New("repeat the backup")

// Job is work for a node. It lasts as long as the request that carries it. Either Backup or Restore is set.
type Job struct {
	// Gateway is the API URL of the peer that serves the job's repositories.
	Gateway string      `json:"gateway"`
	Driver  string      `json:"driver"`
	Backup  *BackupJob  `json:"backup,omitempty"`
	Restore *RestoreJob `json:"restore,omitempty"`
}

// BackupJob backs up volumes that pods use together. With a Barrier, it may have no volumes and only run hooks.
type BackupJob struct {
	Set           string         `json:"set"`
	PodUIDs       []string       `json:"podUIDs,omitempty"`
	Volumes       []BackupVolume `json:"volumes"`
	FreezeTimeout time.Duration  `json:"freezeTimeoutNanoseconds"`
	// Barrier is the job's token for BarrierRoute. It is set if the pods' hooks also cover the volumes of other jobs.
	Barrier string `json:"barrier,omitempty"`
	// SkipHooks is set if another job on the same node runs the hooks.
	SkipHooks bool `json:"skipHooks,omitempty"`
}

// BackupVolume is one volume of a BackupJob.
type BackupVolume struct {
	Claim
	CaptureVolume
	Repository string `json:"repository"`
	Password   Secret `json:"password"`
	// Init is set if the node must create the repository.
	Init   bool   `json:"init,omitempty"`
	Parent string `json:"parent,omitempty"`
	// ClaimDeleted means that no pod uses the volume, even if it names a PVC of the same name.
	ClaimDeleted bool `json:"claimDeleted,omitempty"`
}

// RestoreJob fills a new volume.
type RestoreJob struct {
	Handle   string `json:"handle"`
	Block    bool   `json:"block,omitempty"`
	Data     Data   `json:"data"`
	Password Secret `json:"password"`
	// Scratch is set for a test restore, whose driver and handle are ScratchDriver.
	Scratch *Scratch `json:"scratch,omitempty"`
}

// JobEvent is one JSON line of a job's response. The last one has Done set.
type JobEvent struct {
	Progress Progress `json:"progress"`
	Done     bool     `json:"done,omitempty"`
	Error    string   `json:"error,omitempty"`
	// Full and Damaged say that Error was caused by a full destination or a damaged repository.
	Full    bool `json:"full,omitempty"`
	Damaged bool `json:"damaged,omitempty"`
	// Disturbed says that Error was caused by ErrDisturbed.
	Disturbed bool `json:"disturbed,omitempty"`
	// TestFailed says that Error is a TestFailure.
	TestFailed bool `json:"testFailed,omitempty"`
	// TooSmall is set if Error was caused by a TooSmallError, and has its AtMost.
	TooSmall *Footprint `json:"tooSmall,omitempty"`
	// Results has the order of BackupJob.Volumes. It is empty if Error is set.
	Results []VolumeResult `json:"results,omitempty"`
}

// Progress describes running work. TotalBytes and SecondsLeft are 0 while they are unknown.
type Progress struct {
	Step        string `json:"step,omitempty"`
	Bytes       int64  `json:"bytes"`
	TotalBytes  int64  `json:"totalBytes"`
	SecondsLeft int64  `json:"secondsLeft,omitempty"`
}

// ConfigFile is a host's configuration file. Path is absolute.
type ConfigFile struct {
	Path    string `json:"path"`
	Mode    uint32 `json:"mode"`
	Content []byte `json:"content"`
	// Omitted, if set, says why the file cannot be backed up. It then has no content.
	Omitted string `json:"omitted,omitempty"`
}
