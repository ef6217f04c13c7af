package node

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"
)

// keyLocks has one lock for each key. The zero value is ready to use.
type keyLocks struct {
	mu      sync.Mutex
	holders map[string]*lockHolder
}

type lockHolder struct {
	preempt  func()
	released chan struct{}
}

// lock waits until it can take all keys at once. preempt, if set, is called when another caller waits for one of them.
func (l *keyLocks) lock(ctx context.Context, preempt func(), keys ...string) (unlock func(), err error) {
	for ctx.Err() == nil {
		unlock, other := l.tryLock(preempt, keys...)
		if other == nil {
			return unlock, nil
		}
		if other.preempt != nil {
			other.preempt()
		}
		select {
		case <-other.released:
		case <-ctx.Done():
		}
	}
	return nil, context.Cause(ctx)
}

// tryLock takes all keys, or returns the holder of one of them.
func (l *keyLocks) tryLock(preempt func(), keys ...string) (unlock func(), other *lockHolder) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, key := range keys {
		if other := l.holders[key]; other != nil {
			return nil, other
		}
	}
	if l.holders == nil {
		l.holders = map[string]*lockHolder{}
	}
	holder := &lockHolder{preempt: preempt, released: make(chan struct{})}
	for _, key := range keys {
		l.holders[key] = holder
	}
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		for _, key := range keys {
			delete(l.holders, key)
		}
		close(holder.released)
	}, nil
}

// waitForHolders waits until the current holders have released their keys.
func (l *keyLocks) waitForHolders(timeout time.Duration) {
	l.mu.Lock()
	holders := slices.Collect(maps.Values(l.holders))
	l.mu.Unlock()
	expired := time.After(timeout)
	for _, holder := range holders {
		select {
		case <-holder.released:
		case <-expired:
			return
		}
	}
}
