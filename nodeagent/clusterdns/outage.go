package clusterdns

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// clientWaitDuringOutage is how long a client waits while the host's name servers are known not to respond. The query is still
	// sent, so a server that is back, or that drops only some names, is noticed by its first response.
	clientWaitDuringOutage = 300 * time.Millisecond
	// outageFailureThreshold is how many queries in a row must go unanswered before the outage is reported.
	outageFailureThreshold = 3
	// outageReportTTL is how long an outage is reported after the last unanswered query.
	outageReportTTL = 10 * time.Minute
)

// outage records that none of the host's name servers responds (RFC 9520). The zero value means that there is no
// outage.
type outage struct {
	mu                        sync.Mutex
	servers                   []string // the servers that did not respond
	failures                  int
	firstFailure, lastFailure time.Time // the times of the first and the latest failure
	lastResponse              time.Time
}

// recordResponse records a response of any kind, and reports whether it ends an outage that was reported.
func (o *outage) recordResponse(now time.Time) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	ended := o.failures >= outageFailureThreshold
	o.failures, o.lastResponse = 0, now
	return ended
}

// recordUnansweredQuery records that a query that began at sent has failed, and reports whether the outage is now to be reported.
// It does not count if any server has responded since, to this query or another.
func (o *outage) recordUnansweredQuery(servers []string, sent, now time.Time) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.lastResponse.After(sent) {
		return false
	}
	if o.failures == 0 || !slices.Equal(o.servers, servers) {
		o.servers, o.failures, o.firstFailure = servers, 0, now
	}
	o.failures, o.lastFailure = o.failures+1, now
	return o.failures == outageFailureThreshold
}

// affectsServers reports whether these servers left the last query unanswered.
func (o *outage) affectsServers(servers []string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.failures > 0 && slices.Equal(o.servers, servers)
}

// asError describes an outage of these servers, which resolvConf lists; nil if there is none.
func (o *outage) asError(servers []string, resolvConf string, now time.Time) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.failures < outageFailureThreshold || now.Sub(o.lastFailure) > outageReportTTL || !slices.Equal(o.servers, servers) {
		return nil
	}
	return fmt.Errorf("cluster DNS: the host's name servers (%s) have not responded since %s, so pods cannot resolve names outside the cluster: correct %s, or remove the servers from it if the site has none",
		strings.Join(servers, ", "), o.firstFailure.UTC().Format("2006-01-02 15:04 MST"), resolvConf)
}
