package clusterdns

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miekg/dns"
	"golang.org/x/sync/singleflight"

	"github.com/tripod-cluster/tripod/api/sitedns/upstreams"
)

// probeInterval is the minimum time between two probes of a group.
const probeInterval = 5 * time.Second

// serverGroup is the servers for one domain, with what is known about their health.
type serverGroup struct {
	upstreams.Group
	behindResolved bool                   // queries go to systemd-resolved first
	first          atomic.Int64           // the server that answered last
	lastAnswered   atomic.Pointer[string] // the last name that existed
	// inFlight merges equal queries. A query that comes back through a loop therefore is not forwarded again.
	inFlight singleflight.Group
	outage   outage
	loop     atomic.Pointer[error]

	probeMu      sync.Mutex
	probeStarted time.Time
}

// recordAnswer caches the response to a query, and remembers an existing name for probes.
func (g *serverGroup) recordAnswer(query, response *dns.Msg, answers *cache) {
	if response.Rcode == dns.RcodeSuccess {
		g.lastAnswered.Store(&query.Question[0].Name)
	}
	answers.put(keyOf(query), response, time.Now())
}

// probeTarget includes a name that the servers have answered, because some drop every query outside their zones.
func (g *serverGroup) probeTarget() upstreams.Group {
	target := g.Group
	if name := g.lastAnswered.Load(); name != nil {
		target.ProbeNames = append(slices.Clip(target.ProbeNames), *name)
	}
	return target
}

// probe probes the servers unless that was just done, and returns when the latest probe began.
func (g *serverGroup) probe(ctx context.Context) time.Time {
	g.probeMu.Lock()
	defer g.probeMu.Unlock()
	if time.Since(g.probeStarted) < probeInterval {
		return g.probeStarted
	}
	g.probeStarted = time.Now()
	var loop *error
	for _, result := range upstreams.Probe(ctx, g.probeTarget()) {
		if errors.Is(result.Err, upstreams.ErrLoop) {
			loop = &result.Err
		} else if result.Err != nil {
			continue
		}
		g.outage.recordResponse(time.Now())
	}
	g.loop.Store(loop)
	return g.probeStarted
}

func (g *serverGroup) failing() bool { return g.outage.active() || g.loop.Load() != nil }

// problem describes a loop or a lasting outage.
func (g *serverGroup) problem(now time.Time) error {
	if loop := g.loop.Load(); loop != nil {
		return fmt.Errorf("cluster DNS: %w: correct its forwarding, or use another server", *loop)
	}
	since, reported := g.outage.reportedSince(now)
	if !reported {
		return nil
	}
	names := "outside the cluster"
	if g.Domain != upstreams.Root {
		names = "in " + strings.TrimSuffix(g.Domain, ".")
	}
	return fmt.Errorf("cluster DNS: the name servers from %s (%s) have not responded since %s, so pods cannot resolve names %s: repair or replace the servers, or remove them if the site has none",
		g.Source, strings.Join(g.Servers, ", "), since.UTC().Format("2006-01-02 15:04 MST"), names)
}
