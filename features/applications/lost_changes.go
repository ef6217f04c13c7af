package applications

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"time"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/features/supply/apt"
)

// LostChangesKey is the key of LostChanges in the store. Only a restore writes it.
const LostChangesKey = "/tripod/application-restore"

// catchUpTime is how long further versions are held after an application's first new one. An operator may have to repeat
// several lost upgrades in turn.
const catchUpTime = 24 * time.Hour

// LostChanges says which changes of applications the cluster's restores may have rolled back. The times only identify
// the restores, and are never compared with a clock.
type LostChanges struct {
	// UnknownAt is the time of the last restore that could not read the state that it replaced. Any version may have run
	// before it: a package has a fixed date, and its file gets the time of the installation.
	UnknownAt time.Time `json:"unknownAt,omitzero"`
	// Versions has the version that each application had in the replaced state, if the snapshot had not applied it.
	Versions map[string]lostVersion `json:"versions,omitempty"`
}

type lostVersion struct {
	Digest string `json:"digest"`
	// Version is that of the package. It is empty for files that an operator wrote.
	Version string    `json:"version,omitempty"`
	At      time.Time `json:"at"`
}

// mayHaveFollowed reports whether the application may have had a version of its package on the way to the lost one.
func (v lostVersion) mayHaveFollowed(version string) bool {
	return v.Version != "" && version != "" && apt.Compare(version, v.Version) <= 0
}

// catchUp says which of the LostChanges an application has received again.
type catchUp struct {
	// VersionAt and UnknownAt are copies of the times of the restores.
	VersionAt time.Time `json:"versionAt,omitzero"`
	UnknownAt time.Time `json:"unknownAt,omitzero"`
	// Began is when the application got its first new version after the restore at UnknownAt.
	Began time.Time `json:"began,omitzero"`
}

// ClusterHistory is what a ManifestWatcher must know about the origin of the records.
type ClusterHistory struct {
	// ID identifies the cluster, and stays the same through restores and recoveries.
	ID string
	// IsRestored is false for a cluster that was never restored or recovered, and so has lost no change.
	IsRestored bool
	Lost       LostChanges
}

// Merge adds the changes that earlier restores have lost according to a later state.
func (l *LostChanges) Merge(later LostChanges) {
	if !later.UnknownAt.IsZero() {
		l.UnknownAt = later.UnknownAt
	}
	if l.Versions == nil {
		l.Versions = map[string]lostVersion{}
	}
	maps.Copy(l.Versions, later.Versions)
}

// AddVersion notes the version in latest, the record before a restore, unless the snapshot had applied it. restored is nil
// if the snapshot lacks the application.
func (l *LostChanges) AddVersion(restored, latest *v1.Secret, now time.Time) {
	current := decodeRecord(latest)
	if current == nil || current.Stamp == "" {
		return
	}
	digest := digestOfCompressed(current.compressedManifests)
	if restored != nil {
		if old := decodeRecord(restored); old != nil && old.isApplied() && digestOfCompressed(old.compressedManifests) == digest {
			return
		}
	}
	lost := lostVersion{Digest: digest, Version: current.Version, At: now}
	// An earlier restore may have lost a newer version, which then covers this one.
	if earlier := l.Versions[current.Name]; earlier.Version != lost.Version && earlier.mayHaveFollowed(lost.Version) {
		lost.Digest, lost.Version = earlier.Digest, earlier.Version
	}
	l.Merge(LostChanges{Versions: map[string]lostVersion{current.Name: lost}})
}

// noteChange reports whether the manifests with a digest and a package version may have been applied before a restore, and
// notes in the record that it gets them. isNew is false if the record has them already.
func (l LostChanges) noteChange(r *Record, digest, version string, isNew bool) (mayHaveRun bool) {
	if lost := l.Versions[r.Name]; !r.CatchUp.VersionAt.Equal(lost.At) {
		mayHaveRun = lost.Digest == digest || isNew && lost.mayHaveFollowed(version)
		if lost.Digest == digest {
			r.CatchUp.VersionAt = lost.At
		}
	}
	if l.UnknownAt.IsZero() {
		return mayHaveRun
	}
	if r.CatchUp.UnknownAt.Equal(l.UnknownAt) {
		return mayHaveRun || time.Since(r.CatchUp.Began) < catchUpTime
	}
	if isNew {
		r.CatchUp.UnknownAt, r.CatchUp.Began = l.UnknownAt, time.Now().UTC()
	}
	return true
}

func digestOf(manifests []byte) string { return fmt.Sprintf("%x", sha256.Sum256(manifests)) }

func digestOfCompressed(manifests []byte) string {
	text, _ := decompress(manifests, 4*maxManifestSize) // A new record has no manifests, and the applier reports damaged ones.
	return digestOf(text)
}
