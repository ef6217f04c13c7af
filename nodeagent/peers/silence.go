package peers

import (
	"context"
	"slices"
	"time"
)

const (
	// silentAfter is the time without any data after which a peer is compared with another one. A healthy peer has
	// answered a ping by then.
	silentAfter = PingAfter + 500*time.Millisecond
	// comparisonTime is the time in which the other peer must complete a handshake and report that it is ready.
	comparisonTime = time.Second
	// attemptsPerPeer comparisons use the same peer. They span an election, and each further peer costs a handshake.
	attemptsPerPeer = 4
	// switchCooldown keeps a node from moving back and forth between overloaded peers.
	switchCooldown = 30 * time.Second
)

// Read records when the peer last sent something.
func (c *conn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 {
		c.lastRead.Store(int64(time.Since(c.opened)))
	}
	return n, err
}

// mostSilent returns the connected peer that has sent nothing for the longest time.
func (s *Set) mostSilent() (peer string, silence time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	byPeer := map[string]time.Duration{}
	for c := range s.conns {
		quiet := time.Since(c.opened) - time.Duration(c.lastRead.Load())
		if other, ok := byPeer[c.peer]; c.up && (!ok || quiet < other) {
			byPeer[c.peer] = quiet
		}
	}
	for p, quiet := range byPeer {
		if quiet > silence {
			peer, silence = p, quiet
		}
	}
	return peer, silence
}

// leaveSilentPeers leaves a frozen or unplugged peer long before PingTimeout, but only for a peer that answers promptly.
// If this host, the network or all peers are overloaded, no peer does, and the node stays.
func (c *Client) leaveSilentPeers(ctx context.Context) {
	limit := newProbeLimiter()
	for attempt := 0; ctx.Err() == nil; {
		peer, silence := c.set.mostSilent()
		wait := silentAfter - silence
		switch {
		case wait > 0:
			attempt = 0
		case c.set.settling() || !limit.Allow():
			wait = comparisonTime
		case c.leaveIfStillSilent(ctx, peer, attempt):
			wait = switchCooldown
		default:
			attempt++
		}
		select {
		case <-ctx.Done():
		case <-time.After(wait):
		}
	}
}

// leaveIfStillSilent takes comparisonTime, and reports whether it has left the peer.
func (c *Client) leaveIfStillSilent(ctx context.Context, peer string, attempt int) bool {
	comparison, cancel := context.WithTimeout(ctx, comparisonTime)
	defer cancel()
	others := slices.DeleteFunc(c.set.Serving(), func(p string) bool { return p == peer })
	var other string
	if len(others) > 0 {
		other = others[attempt/attemptsPerPeer%len(others)]
	}
	ready := other != "" && !c.set.settling() && probe(ctx, c.prober.transport(other), readyPath, comparisonTime) == nil
	<-comparison.Done()
	still, silence := c.set.mostSilent()
	if !ready || still != peer || silence < silentAfter+comparisonTime {
		return false
	}
	c.log.Warn("switching away from an API peer that does not answer", "peer", peer, "silence", silence.Round(time.Millisecond))
	c.switchPeer(peer, other)
	return true
}
