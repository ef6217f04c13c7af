package metricsapi

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"golang.org/x/time/rate"
	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

const (
	cacheTTL            = 10 * time.Second // how long results are served without a new scrape; below the autoscaler's period
	maxStaleness        = time.Minute      // how long results are served if there are no newer ones
	maxCPURateWindow    = 90 * time.Second // maximum age of a rate's first sample, so that polling every minute gives that minute's mean
	slowScrapeThreshold = 2 * time.Second  // how long a request waits for one scrape
	scrapeTimeout       = 10 * time.Second // when a scrape is canceled
	// The rate limit bounds what scraping costs a peer. A concurrency limit would not work, because dead nodes would
	// occupy every slot.
	scrapesPerSecond, scrapeBurst = 1000, 100
)

var errUnreachable = errors.New("the node is unreachable")

// nodeUsage holds the usage of a node and its containers, or the reason why it is unknown.
type nodeUsage struct {
	measuredAt  time.Time
	byContainer map[containerKey]usage
	err         error
}

// scraper scrapes nodes on demand and caches the results.
type scraper struct {
	ctx       context.Context
	transport http.RoundTripper
	limiter   *rate.Limiter

	mu    sync.Mutex
	nodes map[string]*nodeState
}

// nodeState is the cache entry of a node. It is dropped when the node has not been scraped for maxCPURateWindow.
type nodeState struct {
	lastSample        *sample
	usage             nodeUsage
	lastErr           error         // set if the last round failed or was slow
	scrapeRoundDone   chan struct{} // nil unless a round is running; closed when requests should stop waiting for it
	lastScrapeEndedAt time.Time     // when the last round ended
	expiryTimer       *time.Timer
}

func newScraper(ctx context.Context, t http.RoundTripper) *scraper {
	return &scraper{ctx: ctx, transport: t, limiter: rate.NewLimiter(scrapesPerSecond, scrapeBurst), nodes: map[string]*nodeState{}}
}

// usageByNode returns the usage of each node, by name. It fails only when ctx ends.
func (r *scraper) usageByNode(ctx context.Context, nodes []*v1.Node) (map[string]nodeUsage, error) {
	for _, round := range r.startScrapeRounds(nodes) {
		select {
		case <-round:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	out := make(map[string]nodeUsage, len(nodes))
	for _, n := range nodes {
		switch k := r.nodes[n.Name]; {
		case k == nil || isUnreachable(n):
			out[n.Name] = nodeUsage{err: errUnreachable}
		case time.Since(k.usage.measuredAt) > maxStaleness:
			out[n.Name] = nodeUsage{err: k.lastErr}
		default:
			out[n.Name] = k.usage
		}
	}
	return out, nil
}

// isUnreachable reports whether a node's Ready condition is Unknown. A node that reports NotReady may still run pods.
func isUnreachable(n *v1.Node) bool {
	return kubenode.ReadyCondition(n).Status == v1.ConditionUnknown
}

// startScrapeRounds starts scraping the nodes whose results are stale, and returns the rounds that a request should wait for.
func (r *scraper) startScrapeRounds(nodes []*v1.Node) (rounds []chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, n := range nodes {
		if isUnreachable(n) {
			continue
		}
		k := r.nodes[n.Name]
		if k == nil {
			k = &nodeState{}
			r.nodes[n.Name] = k
		}
		if k.scrapeRoundDone == nil && time.Since(k.lastScrapeEndedAt) >= cacheTTL {
			k.scrapeRoundDone = make(chan struct{})
			go r.runScrapeRound(n, k, k.lastSample, k.scrapeRoundDone)
		}
		if k.scrapeRoundDone != nil && k.lastErr == nil {
			rounds = append(rounds, k.scrapeRoundDone)
		}
	}
	return rounds
}

// runScrapeRound scrapes a node once, or twice if there is no recent sample to compute a rate from.
func (r *scraper) runScrapeRound(n *v1.Node, k *nodeState, before *sample, round chan struct{}) {
	release := sync.OnceFunc(func() { close(round) })
	defer release()
	var slow error // under r.mu
	onSlow := func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if k.scrapeRoundDone == round {
			slow = fmt.Errorf("the node did not respond within %s", slowScrapeThreshold)
			k.recordFailure(n, slow)
			release()
		}
	}
	var now *sample
	var err error
	if before == nil || time.Since(before.requestedAt) > maxCPURateWindow {
		if before, err = r.scrape(n, onSlow); err == nil {
			time.Sleep(minCPURateWindow)
		}
	}
	if err == nil {
		now, err = r.scrape(n, onSlow)
	}
	var got nodeUsage
	if err == nil {
		got = nodeUsage{measuredAt: now.receivedAt, byContainer: usageBetween(before, now)}
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	if err == nil {
		k.lastSample, k.usage, k.lastErr = now, got, slow
	} else if r.ctx.Err() == nil {
		k.recordFailure(n, err)
	}
	k.scrapeRoundDone, k.lastScrapeEndedAt = nil, time.Now()
	if k.expiryTimer != nil {
		k.expiryTimer.Stop()
	}
	k.expiryTimer = time.AfterFunc(maxCPURateWindow, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if k.scrapeRoundDone == nil && time.Since(k.lastScrapeEndedAt) >= maxCPURateWindow {
			delete(r.nodes, n.Name)
		}
	})
}

// recordFailure records why requests no longer wait for a node, and logs the first failure.
func (k *nodeState) recordFailure(n *v1.Node, err error) {
	if k.lastErr == nil {
		slog.Warn("cannot get resource metrics from a node; kubectl top and autoscalers omit it", "node", n.Name, "err", err)
	}
	k.lastErr = err
}

// scrape waits for the rate limiter and scrapes a node. It calls onSlow if the scrape takes longer than slowScrapeThreshold.
func (r *scraper) scrape(n *v1.Node, onSlow func()) (*sample, error) {
	if err := r.limiter.Wait(r.ctx); err != nil {
		return nil, err
	}
	defer time.AfterFunc(slowScrapeThreshold, onSlow).Stop()
	ctx, cancel := context.WithTimeout(r.ctx, scrapeTimeout)
	defer cancel()
	return scrapeNode(ctx, r.transport, n)
}
