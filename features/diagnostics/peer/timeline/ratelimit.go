package timeline

import (
	"fmt"
	"time"

	"golang.org/x/time/rate"
)

const (
	burstEntries   = 500
	refillInterval = time.Minute
	// Beyond maxBuckets, further users share the bucket of their kind.
	maxBuckets = 256
)

// rateLimits has a token bucket for each kind, user and group, so that a busy script does not hide another user's change.
type rateLimits map[bucketKey]*bucket

type bucketKey struct {
	kind        Kind
	user, group string
}

type bucket struct {
	tokens  *rate.Limiter
	dropped int
	warning bool // whether a dropped entry was a warning
}

func (b *bucket) summary() string {
	return fmt.Sprintf("Further entries of this kind were counted but not recorded: %d", b.dropped)
}

// admit reports whether the entry may be recorded, and counts it otherwise.
func (l rateLimits) admit(e Entry, queueFull bool) bool {
	key := bucketKey{e.Kind, e.User, e.RateGroup}
	if l[key] == nil && len(l) >= maxBuckets {
		key = bucketKey{kind: e.Kind}
	}
	b := l[key]
	if b == nil {
		b = &bucket{tokens: rate.NewLimiter(rate.Every(refillInterval), burstEntries)}
		l[key] = b
	}
	if !queueFull && b.tokens.Allow() {
		return true
	}
	b.dropped++
	b.warning = b.warning || e.Warning
	return false
}

// summarize passes the count of each bucket's dropped entries to enqueue, and resets it if enqueue accepts it. It also
// removes idle buckets.
func (l rateLimits) summarize(enqueue func(Entry) bool) {
	for key, b := range l {
		if b.dropped > 0 {
			if enqueue(Entry{Kind: key.kind, User: key.user, Object: key.group, Warning: b.warning, Message: b.summary()}) {
				b.dropped, b.warning = 0, false
			}
		} else if b.tokens.Tokens() >= burstEntries {
			delete(l, key)
		}
	}
}
