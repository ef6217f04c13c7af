package runtime

import (
	"context"
	"errors"
	"maps"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/util/wait"
)

const (
	// A key may be reconciled reconcileBurst times without a pause, and then once per reconcileInterval.
	reconcileBurst    = 200
	reconcileInterval = 100 * time.Millisecond
	// overloadRetryDelay is the shortest pause before a retry of a request that the API server could not serve.
	overloadRetryDelay = time.Second
)

// keyRateLimiter is a token bucket for each key. If a controller and another client keep overwriting each other, every
// write succeeds and causes the next reconcile, so no backoff after errors slows them down.
type keyRateLimiter struct {
	mu         sync.Mutex
	refilledAt map[string]time.Time // when the key's bucket is full again
	prunedAt   time.Time
}

// take uses one of the key's tokens and returns 0, or returns the time until there is one.
func (l *keyRateLimiter) take(key string, now time.Time) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if now.Sub(l.prunedAt) > time.Second {
		// A new map also releases the memory that a pass over all objects has used.
		maps.DeleteFunc(l.refilledAt, func(_ string, at time.Time) bool { return at.Before(now) })
		l.refilledAt, l.prunedAt = maps.Collect(maps.All(l.refilledAt)), now
	}
	debt := max(l.refilledAt[key].Sub(now), 0) + reconcileInterval
	if excess := debt - reconcileBurst*reconcileInterval; excess > 0 {
		return excess
	}
	l.refilledAt[key] = now.Add(debt)
	return 0
}

// minRetryDelay returns the shortest pause after a failed reconcile. A conflict is retried within milliseconds, but such
// retries would multiply the load on an API server that is already too slow.
func minRetryDelay(err error) time.Duration {
	if apierrors.IsTooManyRequests(err) || apierrors.IsTimeout(err) || apierrors.IsServerTimeout(err) ||
		apierrors.IsServiceUnavailable(err) || apierrors.IsInternalError(err) || errors.Is(err, context.DeadlineExceeded) {
		return wait.Jitter(overloadRetryDelay, 0.5)
	}
	return 0
}
