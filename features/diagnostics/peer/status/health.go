package status

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/internal/host/delay"
)

// The groups of a peer's health checks.
const (
	// basicChecks read local state, and ask the other peers over the existing Raft connections.
	basicChecks = "basic"
	// detailedChecks parse keys, scan the Secrets and make API requests.
	detailedChecks = "detailed"
)

const (
	basicCheckInterval    = 20 * time.Second
	detailedCheckInterval = 3 * time.Minute
	// detailedRecheckInterval applies until a problem of the detailed checks is recheckPeriod old, so that a brief one
	// clears before its alert fires.
	detailedRecheckInterval = 40 * time.Second
	recheckPeriod           = 15 * time.Minute
	statusTimeout           = 4 * time.Second
	// unreadyOperationsTimeout is short, because some operations cannot be read without a quorum.
	unreadyOperationsTimeout = time.Second
	// maxWarningsPerCode keeps the status of 5,000 failing nodes within the size limit of the admin socket's client.
	maxWarningsPerCode = 500
)

// runHealthChecks keeps c.Health current until ctx is cancelled, also while nobody asks for the status.
func (c *Collector) runHealthChecks(ctx context.Context) error {
	for delay.Sleep(ctx, basicCheckInterval) {
		started := time.Now()
		checkCtx, cancel := context.WithTimeout(ctx, basicCheckInterval)
		if s := c.basicStatus(checkCtx); ctx.Err() == nil {
			c.runBasicChecks(&s, started)
			if s.Ready && c.detailed.begin(started) {
				c.runDetailedChecks(checkCtx, &s, started)
			}
		}
		cancel()
	}
	return nil
}

// Check runs the basic checks now, and the detailed ones if asked to. It returns the warnings of the latest run of each.
// complete reports whether this call has run all checks to their end.
func (c *Collector) Check(ctx context.Context, detailed bool) (warnings []health.Warning, complete bool) {
	started := time.Now()
	// A caller that gives up must not make the checks fail, because their results are recorded.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), basicCheckInterval)
	defer cancel()
	s := c.basicStatus(ctx)
	c.runBasicChecks(&s, started)
	if detailed = detailed && s.Ready; detailed {
		c.runDetailedChecks(ctx, &s, started)
	}
	return c.Health.Active(), detailed && ctx.Err() == nil
}

// checkSchedule decides when the detailed checks run in the background. It is safe for concurrent use.
type checkSchedule struct {
	mu  sync.Mutex
	due time.Time
}

// begin reports whether the checks are due, and if so schedules the next ones.
func (s *checkSchedule) begin(now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now.Before(s.due) {
		return false
	}
	s.due = now.Add(detailedCheckInterval)
	return true
}

// observe moves the next checks forward if any run, including that of a status request, has found a recent problem.
func (s *checkSchedule) observe(started time.Time, found []health.Warning) {
	s.mu.Lock()
	defer s.mu.Unlock()
	recent := func(w health.Warning) bool { return started.Sub(w.Since).Abs() < recheckPeriod }
	if recheck := started.Add(detailedRecheckInterval); recheck.Before(s.due) && slices.ContainsFunc(health.Problems(found), recent) {
		s.due = recheck
	}
}

// runBasicChecks adds the warnings of the basic checks to the result of basicStatus, and records them.
func (c *Collector) runBasicChecks(s *peer.Status, started time.Time) {
	if s.Starting { // The store and the caches are still outdated, so every other finding could be false.
		s.Health = c.Health.Update(basicChecks, started, s.BasicWarnings())
		return
	}
	reported := c.problems.HostProblems()
	for _, f := range c.features() {
		if f.Warnings != nil {
			reported = append(reported, f.Warnings()...)
		}
	}
	s.Problems = health.Messages(health.SiteProblems(reported))
	warnings := append(s.BasicWarnings(), reported...)
	if !s.Ready && slices.ContainsFunc(reported, func(w health.Warning) bool { return w.Code == health.PeerAddressMissing }) {
		// These are only consequences, and their advice to remove peers or to recover the cluster would do harm.
		warnings = slices.DeleteFunc(warnings, func(w health.Warning) bool { return w.Code == health.QuorumLost || w.Code == health.PeerUnreachable })
	}
	s.Health = c.Health.Update(basicChecks, started, warnings)
}

// runDetailedChecks adds the remaining fields and their warnings to s. It records the warnings only if
// the peer serves and ctx has not ended, because some checks are skipped otherwise.
func (c *Collector) runDetailedChecks(ctx context.Context, s *peer.Status, started time.Time) {
	var warnings []health.Warning
	for _, f := range c.features() {
		if f.Details != nil {
			warnings = append(warnings, f.Details(ctx, s)...)
		}
	}
	if s.Starting {
		return
	}
	if s.Ready {
		// The other peers are asked meanwhile, so that a slow one leaves the remaining checks their time.
		ofOtherPeers := make(chan []health.Warning, 1)
		go func(peers []peer.PeerStatus) { ofOtherPeers <- c.problems.OtherPeerProblems(ctx, peers) }(s.Peers)
		for _, f := range c.features() {
			if f.Check != nil {
				warnings = append(warnings, f.Check(ctx, s)...)
			}
		}
		warnings = withOtherPeers(warnings, feature.AddProblems(s, <-ofOtherPeers))
		if ctx.Err() != nil {
			warnings = append(warnings, feature.Unchecked(s.Name, "everything in time", ctx.Err()))
		}
	}
	warnings = append(warnings, s.DetailedWarnings(time.Now())...)
	if s.Ready && ctx.Err() == nil {
		warnings = c.Health.Update(detailedChecks, started, warnings)
	} else {
		warnings = c.Health.WithSince(detailedChecks, started, warnings)
	}
	s.Health = append(s.Health, warnings...)
	c.detailed.observe(started, warnings)
}

// withOtherPeers appends the problems of the other peers. It drops the checks that have failed only because a peer does not
// serve, or does not answer at all.
func withOtherPeers(warnings, ofOtherPeers []health.Warning) []health.Warning {
	silent := map[string]bool{}
	for _, w := range ofOtherPeers {
		if w.Code == health.PeerStarting || w.Code == health.PeerNotServing || w.Code == health.StatusIncomplete {
			silent[w.Host] = true
		}
	}
	warnings = slices.DeleteFunc(warnings, func(w health.Warning) bool { return w.Code == health.StatusIncomplete && silent[w.Host] })
	return append(warnings, ofOtherPeers...)
}

func (c *Collector) hostWarnings() (warnings []health.Warning) {
	for _, f := range c.features() {
		if f.HostWarnings != nil {
			warnings = append(warnings, f.HostWarnings()...)
		}
	}
	return warnings
}
