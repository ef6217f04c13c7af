package diskprovisioner

import (
	"context"
	"strings"
	"sync"
	"time"
)

const (
	// retryWindow is how long after its creation a snapshot that the node refused is tried again. It leaves
	// time to stop the volume's pods. A later snapshot would not hold the data that was asked for.
	retryWindow = 10 * time.Minute
	// retryInterval is the pause between those attempts.
	retryInterval = 10 * time.Second
	// abandonedSnapshotMessagePrefix begins the error message of a snapshot that is no longer retried.
	abandonedSnapshotMessagePrefix = "the snapshot was not taken in time and is not retried; delete the VolumeSnapshot and create a new one: "
)

// snapshotRefusals remembers when nodes last refused snapshots, by the name of the VolumeSnapshotContent.
// The zero value is ready to use.
type snapshotRefusals struct {
	mu                   sync.Mutex
	lastRefusalByContent map[string]time.Time
}

func (r *snapshotRefusals) recordRefusal(name string, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.lastRefusalByContent == nil {
		r.lastRefusalByContent = map[string]time.Time{}
	}
	r.lastRefusalByContent[name] = now
}

func (r *snapshotRefusals) get(name string) (at time.Time, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	at, ok = r.lastRefusalByContent[name]
	return at, ok
}

func (r *snapshotRefusals) forget(name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.lastRefusalByContent, name)
}

// refusedSnapshotBackoff reports whether a snapshot that was refused must not be requested now, and when to look
// at it again (0: never). Each attempt changes the object, which queues it again at once.
func (c *controller) refusedSnapshotBackoff(ctx context.Context, s *snapshotContent) (wait time.Duration, hold bool, err error) {
	if _, underWay := s.Annotations[beingCreatedAnnotation]; underWay || s.Status.Error.Message == "" {
		return 0, false, nil
	}
	if strings.HasPrefix(s.Status.Error.Message, abandonedSnapshotMessagePrefix) {
		return 0, true, nil
	}
	if created := s.CreationTimestamp; !created.IsZero() && c.elapsedTime.Lasted(created.Time) >= retryWindow {
		return 0, true, c.markSnapshotFailed(ctx, s, abandonedSnapshotMessagePrefix+s.Status.Error.Message)
	}
	if at, ok := c.snapshotRefusals.get(s.Name); ok {
		wait = retryInterval - c.clock.Since(at)
	}
	return wait, wait > 0, nil
}
