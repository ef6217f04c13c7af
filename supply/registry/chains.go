package registry

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/opencontainers/go-digest"
)

const (
	// minRelaySize is the blob size above which the transfer takes longer than an extra connection.
	worthRelaying = 4 << 20
	// chainWindow is the longest gap between two pulls that still count as concurrent.
	together = 30 * time.Second
	// maxChainLength limits how many nodes one slow link can delay.
	longestChain = 32
)

// relayChains redirects each node that pulls a blob concurrently to the previous such node, which streams the blob
// while still downloading it (supply/relay). Each link thus carries the blob once per direction, however many nodes
// pull it.
type chains struct {
	mu  sync.Mutex
	all map[digest.Digest]chain
}

type chain struct {
	relays []string
	last   time.Time
}

// next appends a node's relay URL to the blob's chain and returns the URL to redirect the node to, or "" if the peer
// should serve the blob itself. A node that asks twice is served directly, because its upstream relay has failed.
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
