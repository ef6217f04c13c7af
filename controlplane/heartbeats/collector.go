package heartbeats

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

const (
	// fetchInterval is the shortest pause between two requests to one peer.
	fetchInterval = time.Second
	// fetchWait is how long Refresh waits for a peer. The request continues until fetchTimeout, for later callers.
	fetchWait    = time.Second
	fetchTimeout = 30 * time.Second
	// outageMemory is the pause between two requests after which a failure counts as the start of a new outage.
	outageMemory = time.Minute
)

// Collector combines the heartbeats of all peers. It sends requests only from Refresh, so it costs nothing while all
// Leases are renewed.
type Collector struct {
	Local  *Recorder
	Client *http.Client
	// OtherPeers returns the API URLs of the other peers.
	OtherPeers func() []string

	mu    sync.Mutex
	peers map[string]*remotePeer // by URL
}

type remotePeer struct {
	ages       map[string]time.Duration // as of receivedAt
	receivedAt time.Time
	impairedAt time.Time

	unansweredSince time.Time       // the start of the first request since the last response, or zero
	waiting         context.Context // ends when Refresh should stop waiting for the latest request
	fetching        bool
	fetchedAt       time.Time
}

// LastHeartbeat returns the latest known arrival of a heartbeat of the node at any peer, or the zero time.
func (c *Collector) LastHeartbeat(node string) time.Time {
	last := c.Local.lastArrival(node)
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.peers {
		if age, ok := p.ages[node]; ok {
			last = later(last, p.receivedAt.Add(-age))
		}
	}
	return last
}

// Refresh fetches the other peers' heartbeats, and returns the last time at which one may have gone unnoticed. A peer
// that does not answer counts only at the start of its outage, because its nodes then move to other peers.
func (c *Collector) Refresh(ctx context.Context) (impairedAt time.Time) {
	for _, waiting := range c.startFetches(ctx, c.OtherPeers()) {
		<-waiting.Done()
	}
	impairedAt = c.Local.lastStall()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.peers {
		impairedAt = later(impairedAt, later(p.impairedAt, p.unansweredSince))
	}
	return impairedAt
}

func (c *Collector) startFetches(ctx context.Context, urls []string) (waiting []context.Context) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.peers == nil {
		c.peers = map[string]*remotePeer{}
	}
	maps.DeleteFunc(c.peers, func(base string, _ *remotePeer) bool { return !slices.Contains(urls, base) })
	for _, base := range urls {
		p := c.peers[base]
		if p == nil {
			p = &remotePeer{}
			c.peers[base] = p
		}
		if pause := time.Since(p.fetchedAt); !p.fetching && pause >= fetchInterval {
			if p.unansweredSince.IsZero() || pause > outageMemory {
				p.unansweredSince = time.Now()
			}
			wait, stopWaiting := context.WithTimeout(ctx, fetchWait)
			p.fetching, p.waiting = true, wait
			go func() {
				defer stopWaiting()
				c.fetch(context.WithoutCancel(ctx), base, p)
			}()
		}
		waiting = append(waiting, p.waiting)
	}
	return waiting
}

func (c *Collector) fetch(ctx context.Context, base string, p *remotePeer) {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	began := time.Now()
	got, err := hostapi.Call(ctx, hostapi.Endpoint{Client: c.Client, URL: base}, reportRoute, hostapi.None{})
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	p.fetching, p.fetchedAt = false, now
	if errors.Is(err, hostapi.ErrUnreachable) {
		return
	}
	// A peer that answers late or with an error may have nodes that the leader cannot see.
	p.unansweredSince, p.impairedAt = time.Time{}, now
	if err == nil {
		p.ages, p.receivedAt = got.HeartbeatAges, now
		if now.Sub(began) < fetchWait {
			p.impairedAt = now.Add(-got.StallAge)
		}
	}
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// NewCollector returns a Collector of the heartbeats that arrive at any peer.
func NewCollector(p *feature.Peer, local *Recorder) *Collector {
	return &Collector{Local: local, Client: p.Hosts.Peers, OtherPeers: func() (urls []string) {
		for _, m := range p.Raft.Members() {
			if m.ID != p.Raft.ID() && len(m.APIURLs) > 0 {
				urls = append(urls, m.APIURLs[0])
			}
		}
		return urls
	}}
}
