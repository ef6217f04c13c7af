package peer

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/internal/hostapi"
)

const (
	// refreshWait is how long a caller that could use the previous value waits for the new one.
	refreshWait    = 200 * time.Millisecond
	computeTimeout = time.Minute
	// idleLifetime is how long a value stays in memory after its last use.
	idleLifetime = 10 * time.Minute
	maxMemoKeys  = 256
)

// errPending means that a value is still being computed.
var errPending = errors.New("the answer is not ready yet")

// schedule says how often a value is computed.
type schedule struct {
	// A value is reused for costFactor times as long as it took, but for at least minReuse and at most maxReuse.
	minReuse, maxReuse time.Duration
	costFactor         int
	// maxOverdue is how long after that it can still stand in for the value that is being computed.
	maxOverdue time.Duration
	// firstWait is how long a caller waits if there is no such value.
	firstWait time.Duration
	// shortLived is set if the memo is dropped after its use. A timer would keep it in memory.
	shortLived bool
}

// memo computes a value for each key on demand, one run at a time, and shares it. A run outlasts the caller that started it.
type memo[K comparable, V any] struct {
	schedule
	// compute receives the previous value, which it must not modify, or the zero value.
	compute func(ctx context.Context, key K, previous V) (V, error)
	// incomplete, if it is set, reports whether a value lacks the answer of a host.
	incomplete func(V) bool

	mu      sync.Mutex
	entries map[K]*memoEntry[V]
}

type result[V any] struct {
	value   V
	checked time.Time
	err     error
}

type memoEntry[V any] struct {
	result[V]
	expires, used time.Time
	running       chan struct{} // It is closed when the run ends, and nil if there is none.
	eviction      *time.Timer
}

// get returns the shared value, which the caller must not modify. Its error can be errPending.
func (m *memo[K, V]) get(ctx context.Context, key K) result[V] {
	m.mu.Lock()
	e := m.entry(key)
	if e.running == nil && !time.Now().Before(e.expires) {
		e.running = make(chan struct{})
		go m.refresh(context.WithoutCancel(ctx), key, e, e.value)
	}
	running, usable := e.running, time.Now().Before(e.expires.Add(m.maxOverdue))
	m.mu.Unlock()
	if running != nil {
		wait := m.firstWait
		if usable {
			wait = refreshWait
		}
		select {
		case <-running:
			usable = true
		case <-time.After(wait):
		case <-ctx.Done():
		}
	}
	if !usable {
		return result[V]{err: errPending}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return e.result
}

// entry needs m.mu.
func (m *memo[K, V]) entry(key K) *memoEntry[V] {
	e := m.entries[key]
	if e == nil {
		if m.entries == nil {
			m.entries = map[K]*memoEntry[V]{}
		}
		if len(m.entries) >= maxMemoKeys {
			m.evictOldest()
		}
		e = &memoEntry[V]{}
		e.eviction = time.AfterFunc(idleLifetime, func() {
			m.mu.Lock()
			defer m.mu.Unlock()
			if m.entries[key] == e {
				delete(m.entries, key)
			}
		})
		m.entries[key] = e
	}
	e.used = time.Now()
	if m.shortLived {
		e.eviction.Stop()
	} else {
		e.eviction.Reset(idleLifetime)
	}
	return e
}

func (m *memo[K, V]) evictOldest() {
	var oldestKey K
	var oldest *memoEntry[V]
	for key, e := range m.entries {
		if oldest == nil || e.used.Before(oldest.used) {
			oldestKey, oldest = key, e
		}
	}
	oldest.eviction.Stop()
	delete(m.entries, oldestKey)
}

func (m *memo[K, V]) refresh(ctx context.Context, key K, e *memoEntry[V], previous V) {
	ctx, cancel := context.WithTimeout(ctx, computeTimeout)
	defer cancel()
	began := time.Now()
	value, err := m.compute(ctx, key, previous)
	took := time.Since(began)
	reuse := min(max(m.minReuse, took*time.Duration(m.costFactor)), m.maxReuse)
	if err != nil || m.incomplete != nil && m.incomplete(value) { // The time was probably spent waiting for a host.
		reuse = min(reuse, 10*time.Second)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if status, ok := errors.AsType[*hostapi.StatusError](err); !ok || status.Code != http.StatusTooManyRequests {
		e.result, e.expires = result[V]{value, began.UTC(), err}, time.Now().Add(reuse)
	} else if !time.Now().Before(e.expires.Add(m.maxOverdue)) { // The source is busy, and the next caller tries again.
		e.result = result[V]{err: errPending}
	}
	close(e.running)
	e.running = nil
}
