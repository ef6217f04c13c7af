package disks

import (
	"context"
	"sync"
	"time"
)

// NameLocks serializes operations on volumes and snapshots by name. The zero value is ready to use.
type NameLocks struct {
	mu      sync.Mutex
	holders map[string]lockHolder
}

type lockHolder struct {
	action   string
	released chan struct{}
}

// lockTimeout is how long Take waits for a lock. Most operations finish sooner.
const lockTimeout = 2 * time.Second

// Take locks a name and returns the function that unlocks it. It fails with Aborted if another operation holds the lock
// for too long. action describes the operation in that error, as a past participle such as "created". kind separates
// the names of volumes from those of snapshots.
func (b *NameLocks) Take(ctx context.Context, action, kind, name string) (unlock func(), err error) {
	key := kind + "/" + name
	own := lockHolder{action: action, released: make(chan struct{})}
	for timeout := time.After(lockTimeout); ; {
		b.mu.Lock()
		holder, busy := b.holders[key]
		if !busy {
			if b.holders == nil {
				b.holders = map[string]lockHolder{}
			}
			b.holders[key] = own
		}
		b.mu.Unlock()
		if !busy {
			return func() {
				b.mu.Lock()
				defer b.mu.Unlock()
				delete(b.holders, key)
				close(own.released)
			}, nil
		}
		select {
		case <-holder.released:
			continue
		case <-timeout:
		case <-ctx.Done():
		}
		return nil, Errorf(Aborted, "%s is being %s: retry later", name, holder.action)
	}
}
