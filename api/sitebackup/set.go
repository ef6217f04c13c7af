package sitebackup

import (
	"fmt"
	"time"
)

// SetIDLayout formats the start of a backup, in UTC, as the ID of its set.
const SetIDLayout = "20060102-150405"

// LatestSet stands for the newest set in place of an ID.
const LatestSet = "latest"

// Annotations that take effect with the value "true".
const (
	// ExcludeAnnotation on a PVC or Namespace opts its volumes out. It also works as a label.
	ExcludeAnnotation = "backup.tripod.dev/exclude"
	// LiveCopyAnnotation on a PVC has its files read while they are in use. It is meant for dumps that a hook writes.
	LiveCopyAnnotation = "backup.tripod.dev/live-copy"
)

// Set is the manifest of a backup set.
type Set struct {
	Format int    `json:"format"`
	ID     string `json:"id"`
	// Sequence orders the sets of a destination, even if a clock was wrong.
	Sequence  int64     `json:"sequence"`
	Cluster   string    `json:"cluster"`
	Version   string    `json:"version"`
	Scheduled bool      `json:"scheduled,omitempty"`
	Started   time.Time `json:"started"`
	Finished  time.Time `json:"finished"`
	Site      Data      `json:"site"`
	// Volumes has an entry for every PVC, including those that were left out.
	Volumes []Volume `json:"volumes"`
	// MissingHosts gives the reason for each host of which some or all configuration files are missing.
	MissingHosts map[string]string `json:"missingHosts,omitempty"`
	// MissingSupply names the images and packages of which no peer provided every blob.
	MissingSupply []string `json:"missingSupply,omitempty"`
	// WithoutSupply is set for the on-site backups, which lie on the peers that have the supply itself.
	WithoutSupply bool `json:"withoutSupply,omitempty"`
}

// Parts returns the snapshots of the site and of the saved volumes.
func (s Set) Parts() []Data {
	parts := []Data{s.Site}
	for _, v := range s.Volumes {
		if v.Outcome == Saved {
			parts = append(parts, v.Data)
		}
	}
	return parts
}

// Data identifies a restic snapshot.
type Data struct {
	Repository string `json:"repository"`
	Snapshot   string `json:"snapshot"`
	Bytes      int64  `json:"bytes"`
	AddedBytes int64  `json:"addedBytes"`
	// SectorBytes is the logical sector size of a raw block volume, or 0 if it was not recorded.
	SectorBytes int `json:"sectorBytes,omitempty"`
}

// Claim names a PVC.
type Claim struct {
	Namespace string `json:"namespace"`
	Name      string `json:"name"`
}

// Key returns NAMESPACE/NAME.
func (c Claim) Key() string { return c.Namespace + "/" + c.Name }

// Volume describes a PVC in a set.
type Volume struct {
	Claim
	UID           string   `json:"uid"`
	Node          string   `json:"node,omitempty"`
	StorageClass  string   `json:"storageClass,omitempty"`
	AccessModes   []string `json:"accessModes,omitempty"`
	CapacityBytes int64    `json:"capacityBytes,omitempty"`
	Block         bool     `json:"block,omitempty"`
	VolumeResult
}

// VolumeResult is the result of one volume's backup.
type VolumeResult struct {
	Outcome Outcome `json:"outcome"`
	// Reason says why the volume was left out and what to do. For a saved volume, it reports a hook's failure.
	Reason       string    `json:"reason,omitempty"`
	Method       Method    `json:"method,omitempty"`
	Captured     time.Time `json:"captured,omitzero"`
	PauseSeconds float64   `json:"pauseSeconds,omitempty"`
	Data         Data      `json:"data,omitzero"`
	// Footprint is zero for a raw block volume, and if the node's release did not measure it.
	Footprint Footprint `json:"footprint,omitzero"`
}

// Outcome says whether a set has a volume's data.
type Outcome string

// The outcomes.
const (
	Saved       Outcome = "saved"
	Excluded    Outcome = "excluded"
	Unbound     Outcome = "unbound"
	Unsupported Outcome = "unsupported" // The volume's type cannot be captured.
	Failed      Outcome = "failed"
)

// Check is the result of reading a repository back. A damaged repository receives no further backups.
type Check struct {
	Time   time.Time `json:"time"`
	Damage string    `json:"damage,omitempty"`
	// Snapshots has the IDs of the snapshots that were read. It is nil if the check has not recorded them.
	Snapshots []string `json:"snapshots,omitzero"`
}

// SetState says whether a set can be relied on.
type SetState string

// The states of a set.
const (
	Complete SetState = "complete"
	Partial  SetState = "partial" // It lacks a volume that has not opted out, an image, a package or a host's configuration.
	Damaged  SetState = "damaged"
)

// SetInfo is a set with the results of its repositories' checks.
type SetInfo struct {
	Set
	State SetState `json:"state"`
	// Pinned keeps the set from being deleted.
	Pinned bool `json:"pinned,omitempty"`
	// Inherited keeps the set from being deleted, because the cluster that wrote it may still run.
	Inherited bool `json:"inherited,omitempty"`
	// Verified is the time of the oldest check, if all repositories have passed one since the set was finished.
	Verified time.Time `json:"verified,omitzero"`
	// Damage describes the damage by repository, or under the manifest's name if that is unreadable.
	Damage map[string]string `json:"damage,omitempty"`
}

// TakeOverAdvice is the step after which inherited sets expire and can be deleted.
const TakeOverAdvice = "if the cluster that wrote the inherited sets is permanently gone, run `controld backup init --recovery-key FILE --take-over`"

// CheckDeletable returns an error if the set is protected from retention and from `controld backup delete`.
func (s SetInfo) CheckDeletable() error {
	if s.Pinned {
		return fmt.Errorf("set %s is pinned: run `controld backup unpin %[1]s` first", s.ID)
	}
	if s.Inherited {
		return fmt.Errorf("set %s was written by another cluster, and is kept as inherited: %s", s.ID, TakeOverAdvice)
	}
	return nil
}
