package peers

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/util/wait"
)

const minCheckBackoff, maxCheckBackoff = 5 * time.Second, time.Minute

// checkBackoff suspends the checks while they time out, because they add to the peers' load.
type checkBackoff struct {
	mu    sync.Mutex
	delay time.Duration
	until time.Time
}

func (b *checkBackoff) active() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return time.Now().Before(b.until)
}

func (b *checkBackoff) record(timedOut bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.delay = min(max(2*b.delay, minCheckBackoff), maxCheckBackoff); !timedOut {
		b.delay = 0
	}
	b.until = time.Now().Add(wait.Jitter(b.delay, 0.2))
}

func (c *Client) checkPeriodically(ctx context.Context) {
	if c.skipCheck != nil && c.skipCheck(c.skippedChecks) {
		c.skippedChecks++
		return
	}
	c.skippedChecks = 0
	if !c.checkBackoff.active() {
		c.Check(ctx)
	}
}

// Check requests /readyz from the peers in use. If one is not ready and another peer is, the Set leaves it. If no peer
// is ready, nothing changes.
func (c *Client) Check(ctx context.Context) { c.check(ctx, c.set.Candidates()) }

func (c *Client) check(ctx context.Context, alternatives []string) {
	inUse := c.set.InUse()
	for _, peer := range inUse {
		var transport http.RoundTripper = c.transport
		if len(inUse) > 1 {
			if c.set.settling() { // The connection to the lost peer may not have been closed yet.
				return
			}
			transport = c.prober.transport(peer)
		}
		err := probe(ctx, transport, readyPath, probeTimeout)
		c.checkBackoff.record(errors.Is(err, errProbeTimeout))
		if len(inUse) == 1 {
			// The probe may have connected to another peer. Without a connection, the next dial chooses one.
			peer, _ = c.set.mostSilent()
		}
		if err != nil && peer != "" {
			c.replace(ctx, peer, transport, err, alternatives)
		}
	}
}

// replace leaves a peer whose probe over transport has failed, if one of the alternatives is ready.
func (c *Client) replace(ctx context.Context, peer string, transport http.RoundTripper, failure error, alternatives []string) {
	timeout := probeTimeout
	if errors.Is(failure, errProbeTimeout) {
		timeout = comparisonTime // A switch reopens every watch, so the other peer must be much faster.
	}
	for _, other := range alternatives {
		if c.set.settling() { // A request may have failed over during the previous probe.
			return
		}
		if other == peer || probe(ctx, c.prober.transport(other), readyPath, timeout) != nil {
			continue
		}
		// All peers recover together at the end of an election.
		if probe(ctx, transport, readyPath, comparisonTime) != nil {
			c.log.Warn("switching away from an API peer that is not ready", "peer", peer, "err", failure)
			c.switchPeer(peer, other)
		}
		return
	}
}

// switchPeer closes the connections to one peer, and makes the next dial start with another. That peer is ready, so the
// backoff that the first one caused ends.
func (c *Client) switchPeer(from, to string) {
	c.set.mu.Lock()
	c.set.current = to
	c.set.mu.Unlock()
	c.set.Leave(from)
	c.transport.CloseIdleConnections()
	c.pacer.reset()
	c.checkBackoff.record(false)
}
