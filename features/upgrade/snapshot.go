package upgrade

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

const (
	// snapshotWait is how long one step waits for the snapshot before it reports that it is waiting.
	snapshotWait = 5 * time.Second
	// maxSnapshotAge is how long after its completion a snapshot can still serve a resumed plan.
	maxSnapshotAge = 10 * time.Minute
	// minSnapshotRetryDelay is the shortest pause after a failed snapshot.
	minSnapshotRetryDelay = 5 * time.Second
)

var errSnapshotInProgress = errors.New("the leader is still writing the pre-upgrade snapshot")

// snapshotTaker writes one pre-upgrade snapshot at a time. A snapshot cannot be interrupted, and that of a large store
// outlasts a step and may outlast a leader's term, so later steps collect its result.
type snapshotTaker struct {
	mu     sync.Mutex
	latest *snapshotAttempt
}

type snapshotAttempt struct {
	planID      string
	previousErr error
	done        chan struct{} // closed when the fields below are set

	path    string
	err     error
	expires time.Time // when another attempt may replace this result
}

// await returns the location of the plan's snapshot, or errSnapshotInProgress. It returns as soon as ctx ends.
func (t *snapshotTaker) await(ctx context.Context, planID string, save func() (string, error)) (string, error) {
	attempt := t.currentAttempt(planID, save)
	select {
	case <-ctx.Done():
		return "", ctx.Err()
	case <-time.After(snapshotWait):
	case <-attempt.done:
		if attempt.planID == planID {
			return attempt.path, attempt.err
		}
	}
	if attempt.previousErr != nil {
		return "", fmt.Errorf("%w; the previous attempt failed: %w", errSnapshotInProgress, attempt.previousErr)
	}
	return "", errSnapshotInProgress
}

// currentAttempt starts an attempt, unless one is running or the plan has a recent result.
func (t *snapshotTaker) currentAttempt(planID string, save func() (string, error)) *snapshotAttempt {
	t.mu.Lock()
	defer t.mu.Unlock()
	var previousErr error
	if t.latest != nil {
		select {
		case <-t.latest.done:
			if t.latest.planID == planID && time.Now().Before(t.latest.expires) {
				return t.latest
			}
			previousErr = t.latest.err
		default:
			return t.latest
		}
	}
	t.latest = &snapshotAttempt{planID: planID, previousErr: previousErr, done: make(chan struct{})}
	go t.latest.run(save)
	return t.latest
}

func (a *snapshotAttempt) run(save func() (string, error)) {
	defer close(a.done)
	started, validity := time.Now(), maxSnapshotAge
	if a.path, a.err = save(); a.err != nil {
		validity = max(minSnapshotRetryDelay, time.Since(started)) // The disk is idle for at least half of the time.
	}
	a.expires = time.Now().Add(validity)
}
