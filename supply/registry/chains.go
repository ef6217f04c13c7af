package registry

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/opencontainers/go-digest"
)

const (
	// worthRelaying is the size from which a blob takes longer than one more connection.
	worthRelaying = 4 << 20
	// together is how long after a node another one counts as pulling at the same time.
	together = 30 * time.Second
	// longestChain bounds how many wait for the slowest link among them.
	longestChain = 32
)

// chains send nodes that want one blob at the same time each to the one before it, which hands on what it gets as it
// comes (supply/relay). So every link carries the blob once in each direction, however many pull it.
type chains struct {
	mu  sync.Mutex
	all map[digest.Digest]chain
}

type chain struct {
	relays []string
	last   time.Time
}

// next is the relay that a node is to ask; "": the peer gives it the blob. That it does for one that asks again, whose relay
// has failed it.
func (c *chains) next(d digest.Digest, relay string) (before string) {
	if relay == "" {
		return ""
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.all == nil {
		c.all = map[digest.Digest]chain{}
	}
	maps.DeleteFunc(c.all, func(_ digest.Digest, ch chain) bool { return time.Since(ch.last) > together })
	relays := c.all[d].relays
	if len(relays) >= longestChain || slices.Contains(relays, relay) {
		relays = nil
	}
	if len(relays) > 0 {
		before = relays[len(relays)-1]
	}
	c.all[d] = chain{append(relays, relay), time.Now()}
	return before
}
