package clusterdns

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// outageWait is how long a client waits while the host's name servers are known not to respond. The query is still
	// sent, so a server that is back, or that drops only some names, is noticed by its first response.
	outageWait = 300 * time.Millisecond
	// outageQueries is how many queries in a row must go unanswered before the outage is reported.
	outageQueries = 3
	// outageMemory is how long an outage is reported after the last unanswered query.
	outageMemory = 10 * time.Minute
)

// outage records that none of the host's name servers responds (RFC 9520). The zero value means that there is no
// outage.
type outage struct {
	mu           sync.Mutex
	servers      []string // the servers that did not respond
	failures     int
	first, last  time.Time // the times of the first and the latest failure
	lastResponse time.Time
}

// responded records a response of any kind, and reports whether it ends an outage that was reported.
func (o *outage) responded(now time.Time) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	ended := o.failures >= outageQueries
	o.failures, o.lastResponse = 0, now
	return ended
}

// unanswered records that a query that began at sent has failed, and reports whether the outage is now to be reported.
// It does not count if any server has responded since, to this query or another.
func (o *outage) unanswered(servers []string, sent, now time.Time) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.lastResponse.After(sent) {
		return false
	}
	if o.failures == 0 || !slices.Equal(o.servers, servers) {
		o.servers, o.failures, o.first = servers, 0, now
	}
	o.failures, o.last = o.failures+1, now
	return o.failures == outageQueries
}

// affects reports whether these servers left the last query unanswered.
func (o *outage) affects(servers []string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.failures > 0 && slices.Equal(o.servers, servers)
}

// problem describes an outage of these servers, which resolvConf lists; nil if there is none.
func (o *outage) problem(servers []string, resolvConf string, now time.Time) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.failures < outageQueries || now.Sub(o.last) > outageMemory || !slices.Equal(o.servers, servers) {
		return nil
	}
	return fmt.Errorf("cluster DNS: the host's name servers (%s) have not responded since %s, so pods cannot resolve names outside the cluster: correct %s, or remove the servers from it if the site has none",
		strings.Join(servers, ", "), o.first.UTC().Format("2006-01-02 15:04 MST"), resolvConf)
}
