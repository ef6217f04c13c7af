package applications

import (
	"crypto/sha256"
	"fmt"
	"time"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/features/supply/apt"
)

// LostChangesKey is the key of LostChanges in the store. A restore writes it, and EndHoldRoute empties it.
const LostChangesKey = "/tripod/application-restore"

// EndHoldAdvice tells the operator how to let new versions run their Jobs and hooks after a restore.
const EndHoldAdvice = "when you have installed all lost versions again, run `controld applications end-hold`"

// LostChanges says which changes of applications the cluster's restores may have rolled back. The times only identify
// the restores, and are never compared with a clock.
type LostChanges struct {
	// UnknownAt is the time of the last restore that could not read the state that it replaced. Any version may have run
	// before it, and only the operator knows which: a package has a fixed date, a file gets the time at which it is copied,
	// and even a new version may contain the Job of a lost one.
	UnknownAt time.Time `json:"unknownAt,omitzero"`
	// Versions has the version that each application had in the replaced state, if the snapshot had not applied it.
	Versions map[string]lostVersion `json:"versions,omitempty"`
}

type lostVersion struct {
	Digest string `json:"digest"`
	// Version is that of the package. It is empty for files that an operator wrote.
	Version string `json:"version,omitempty"`
	// SnapshotDigest identifies the snapshot's manifests. It is empty if the snapshot lacked the application.
	SnapshotDigest string    `json:"snapshotDigest,omitempty"`
	At             time.Time `json:"at"`
}

// isReachedBy reports whether the manifests with a digest and a package version are the lost ones, or later than those.
func (v lostVersion) isReachedBy(digest, version string) bool {
	return digest == v.Digest || v.Version != "" && version != "" && apt.Compare(version, v.Version) > 0
}

// ClusterHistory is what a ManifestWatcher must know about the origin of the records.
type ClusterHistory struct {
	// ID identifies the cluster, and stays the same through restores and recoveries.
	ID string
	// IsRestored is false for a cluster that was never restored or recovered, and so has lost no change.
	IsRestored bool
	Lost       LostChanges
}

// AddVersion notes the version in latest, the record before a restore, unless the snapshot had applied it. restored is nil
// if the snapshot lacks the application. l must have the LostChanges of the state that latest is from.
func (l *LostChanges) AddVersion(restored, latest *v1.Secret, now time.Time) {
	current := decodeRecord(latest)
	if current == nil || current.Stamp == "" {
		return
	}
	lost := lostVersion{Digest: digestOfCompressed(current.compressedManifests), Version: current.Version, At: now}
	if earlier, found := l.Versions[current.Name]; found && !current.CaughtUpWith.Equal(earlier.At) {
		lost.Digest, lost.Version = earlier.Digest, earlier.Version // An earlier restore has lost more.
	}
	var old *Record
	if restored != nil {
		old = decodeRecord(restored)
	}
	if old != nil {
		lost.SnapshotDigest = digestOfCompressed(old.compressedManifests)
	}
	if old != nil && old.isApplied() && lost.SnapshotDigest == lost.Digest {
		delete(l.Versions, current.Name)
		return
	}
	if l.Versions == nil {
		l.Versions = map[string]lostVersion{}
	}
	l.Versions[current.Name] = lost
}

// noteChange reports whether the Jobs of the manifests with a digest and a package version may have run before a restore.
// It notes in the record when the application has caught up with its lost version.
func (l LostChanges) noteChange(r *Record, digest, version string) (mayHaveRun bool) {
	lost, found := l.Versions[r.Name]
	mayHaveRun = l.holdsNewVersions(r) || digest == lost.Digest || digest == lost.SnapshotDigest
	if found && lost.isReachedBy(digest, version) {
		r.CaughtUpWith = lost.At
	}
	return mayHaveRun
}

// holdsNewVersions reports whether any change of an application may repeat a lost one.
func (l LostChanges) holdsNewVersions(r *Record) bool {
	lost, found := l.Versions[r.Name]
	return !l.UnknownAt.IsZero() || found && !r.CaughtUpWith.Equal(lost.At)
}

func digestOf(manifests []byte) string { return fmt.Sprintf("%x", sha256.Sum256(manifests)) }

func digestOfCompressed(manifests []byte) string {
	text, _ := decompress(manifests, 4*maxManifestSize) // A new record has no manifests, and the applier reports damaged ones.
	return digestOf(text)
}
