package registry

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/opencontainers/go-digest"
)

const (
	// minRelayedBlobSize is the blob size above which the transfer takes longer than an extra connection.
	minRelayedBlobSize = 4 << 20
	// concurrentPullWindow is the longest gap between two pulls that still count as concurrent.
	concurrentPullWindow = 30 * time.Second
	// maxChainLength limits how many nodes one slow link can delay.
	maxChainLength = 32
)

// relayChains redirects each node that pulls a blob concurrently to the previous such node, which streams the blob
// while still downloading it (features/supply/relay). Each link thus carries the blob once per direction, however many nodes
// pull it.
type relayChains struct {
	mu     sync.Mutex
	byBlob map[digest.Digest]relayChain
}

type relayChain struct {
	relayURLs []string
	lastPull  time.Time
}

// joinChain appends a node's relay URL to the blob's chain and returns the URL to redirect the node to, or "" if the peer
// should serve the blob itself. A node that asks twice is served directly, because its upstream relay has failed.
func (c *relayChains) joinChain(d digest.Digest, relay string) (upstream string) {
	if relay == "" {
		return ""
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byBlob == nil {
		c.byBlob = map[digest.Digest]relayChain{}
	}
	maps.DeleteFunc(c.byBlob, func(_ digest.Digest, ch relayChain) bool { return time.Since(ch.lastPull) > concurrentPullWindow })
	relays := c.byBlob[d].relayURLs
	if len(relays) >= maxChainLength || slices.Contains(relays, relay) {
		relays = nil
	}
	if len(relays) > 0 {
		upstream = relays[len(relays)-1]
	}
	c.byBlob[d] = relayChain{append(relays, relay), time.Now()}
	return upstream
}
