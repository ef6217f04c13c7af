package upstreams

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/miekg/dns"

	"github.com/tripod-cluster/tripod/api/health"
)

const (
	probeTimeout = 2 * time.Second
	// loopMarker begins the name of a loop probe, and is the text with which every node answers it. A probe therefore
	// also finds a loop through another node. It must be the same in all releases.
	loopMarker = "tripod-loop-probe"
)

// ErrLoop means that a server sends queries back to cluster DNS.
var ErrLoop = errors.New("forwards queries back to cluster DNS, which is a loop")

// Result is the outcome of probing one server. Err is nil if it responds and does not loop.
type Result struct {
	Server string
	Err    error
}

// Probe probes all servers of the groups concurrently.
func Probe(ctx context.Context, groups ...Group) []Result {
	return slices.Concat(health.Map(groups, func(g Group) []Result {
		return health.Map(g.Servers, func(server string) Result {
			result := Result{Server: strings.TrimSuffix(server, ":53")}
			if err := g.probe(ctx, server); err != nil {
				result.Err = fmt.Errorf("the name server %s from %s %w", result.Server, g.Source, err)
			}
			return result
		})
	})...)
}

func (g Group) probe(ctx context.Context, server string) error {
	// Behind an air gap, a working server may never answer for names outside the site. So these queries ask for no
	// recursion, and any response to any of them counts, even a refusal.
	var queries []*dns.Msg
	for _, name := range append([]string{g.Domain, "localhost"}, g.ProbeNames...) {
		query := new(dns.Msg).SetQuestion(dns.Fqdn(name), dns.TypeA)
		query.RecursionDesired = false
		queries = append(queries, query)
	}
	// The random label bypasses caches.
	loopName := loopMarker + "." + rand.Text()[:10] + "." + strings.TrimPrefix(g.Domain, Root)
	errs := health.Map(append(queries, new(dns.Msg).SetQuestion(loopName, dns.TypeTXT)), func(query *dns.Msg) error {
		response, _, err := (&dns.Client{Timeout: probeTimeout}).ExchangeContext(ctx, query, server)
		if err != nil {
			return err
		}
		if slices.ContainsFunc(response.Answer, isLoopAnswer) {
			return ErrLoop
		}
		return nil
	})
	switch {
	case slices.Contains(errs, ErrLoop):
		return ErrLoop
	case slices.Contains(errs, nil):
		return nil
	}
	return fmt.Errorf("does not respond: %w", errs[0])
}

// LoopAnswer returns the record with which cluster DNS must answer q, or nil if q is not a loop probe.
func LoopAnswer(q dns.Question) dns.RR {
	if q.Qtype != dns.TypeTXT || !strings.HasPrefix(strings.ToLower(q.Name), loopMarker+".") {
		return nil
	}
	return &dns.TXT{Hdr: dns.RR_Header{Name: q.Name, Rrtype: dns.TypeTXT, Class: dns.ClassINET}, Txt: []string{loopMarker}}
}

func isLoopAnswer(record dns.RR) bool {
	text, ok := record.(*dns.TXT)
	return ok && slices.Contains(text.Txt, loopMarker)
}
