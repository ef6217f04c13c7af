package snapshot

import (
	"time"

	"github.com/tripod-cluster/tripod/api/snapshotapi"
)

// snapshotTimer decides when the next scheduled snapshot is due. It uses the monotonic clock. The wall-clock dates of
// files are used only at startup, when nothing else shows their age.
type snapshotTimer struct {
	interval       time.Duration
	lastAttempt    time.Time       // time of the last attempt
	lastSnapshot   time.Time       // time of the newest snapshot; zero if there is none
	knownSnapshots map[string]bool // scheduled snapshots at the last call of observe; nil before the first call
}

// observeSnapshotFiles records the cluster's snapshots that are in the directory at now. wallClock is the host's time.
func (r *snapshotTimer) observeSnapshotFiles(now, wallClock time.Time, own []snapshotapi.File) {
	known := map[string]bool{}
	for _, f := range own {
		if f.Kind != snapshotapi.Auto {
			continue
		}
		known[f.Name] = true
		switch {
		case r.knownSnapshots[f.Name]:
		case r.knownSnapshots != nil: // A peer that shares the directory took it since the last call.
			r.lastSnapshot = now
		case !f.Taken.After(wallClock): // A date in the future comes from a wrong clock and is ignored.
			if at := now.Add(-min(wallClock.Sub(f.Taken), r.interval)); at.After(r.lastSnapshot) {
				r.lastSnapshot = at
			}
		}
	}
	if len(known) == 0 {
		r.lastSnapshot = time.Time{}
	}
	r.knownSnapshots = known
}

// due reports whether a snapshot should be taken at now.
func (r *snapshotTimer) due(now time.Time) bool {
	return !r.isPausing(now) && (r.lastSnapshot.IsZero() || now.Sub(r.lastSnapshot) >= r.interval)
}

// isPausing reports whether now is in the pause that follows every attempt, whether or not it succeeded.
func (r *snapshotTimer) isPausing(now time.Time) bool {
	return !r.lastAttempt.IsZero() && now.Sub(r.lastAttempt) < min(retryAfter, r.interval)
}

// recordSnapshot records that a snapshot was taken at now.
func (r *snapshotTimer) recordSnapshot(now time.Time, name string) {
	r.lastSnapshot = now
	if r.knownSnapshots != nil {
		r.knownSnapshots[name] = true
	}
}
