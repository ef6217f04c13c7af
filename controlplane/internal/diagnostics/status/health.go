package status

import (
	"context"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/controlplane/internal/feature"
	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/internal/diagnostics/health"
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
	// maxWarningsPerCode keeps the status of 5,000 failing nodes within the size limit of the admin socket's client.
	maxWarningsPerCode = 500
)

// runHealthChecks keeps c.Health current until ctx is cancelled, also while nobody asks for the status.
func (c *Collector) runHealthChecks(ctx context.Context) error {
	var detailedDue time.Time
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(basicCheckInterval):
		}
		started := time.Now()
		checkCtx, cancel := context.WithTimeout(ctx, basicCheckInterval)
		if s := c.basicStatus(checkCtx); ctx.Err() == nil {
			c.runBasicChecks(&s, started)
			if s.Ready && !started.Before(detailedDue) {
				detailedDue = started.Add(detailedCheckDelay(c.runDetailedChecks(checkCtx, &s, started)))
			}
		}
		cancel()
	}
}

// detailedCheckDelay returns the time until the next detailed checks, given the result of the last ones.
func detailedCheckDelay(found []health.Warning) time.Duration {
	if slices.ContainsFunc(health.Problems(found), func(w health.Warning) bool { return time.Since(w.Since).Abs() < recheckPeriod }) {
		return detailedRecheckInterval
	}
	return detailedCheckInterval
}

// runBasicChecks adds the warnings of the basic checks to the result of basicStatus, and records them.
func (c *Collector) runBasicChecks(s *peer.Status, started time.Time) {
	reported := c.problems.HostProblems()
	for _, f := range c.features() {
		if f.Warnings != nil {
			reported = append(reported, f.Warnings()...)
		}
	}
	s.Problems = health.Messages(health.Problems(reported))
	warnings := append(s.BasicWarnings(), reported...)
	if !s.Ready && slices.ContainsFunc(reported, func(w health.Warning) bool { return w.Code == health.PeerAddressMissing }) {
		// These are only consequences, and their advice to remove peers or to recover the cluster would do harm.
		warnings = slices.DeleteFunc(warnings, func(w health.Warning) bool { return w.Code == health.QuorumLost || w.Code == health.PeerUnreachable })
	}
	s.Health = c.Health.Update(basicChecks, started, warnings)
}

// runDetailedChecks adds the remaining fields and their warnings to s, and returns those warnings. It records them only if
// the peer serves and ctx has not ended, because some checks are skipped otherwise.
func (c *Collector) runDetailedChecks(ctx context.Context, s *peer.Status, started time.Time) []health.Warning {
	var warnings []health.Warning
	for _, f := range c.features() {
		if f.Details != nil {
			warnings = append(warnings, f.Details(ctx, s)...)
		}
	}
	if s.Ready {
		warnings = append(warnings, feature.AddProblems(s, c.problems.OtherPeerProblems(ctx, s.Peers))...)
		for _, f := range c.features() {
			if f.Check != nil {
				warnings = append(warnings, f.Check(ctx, s)...)
			}
		}
	}
	warnings = append(warnings, s.DetailedWarnings(time.Now())...)
	if s.Ready && ctx.Err() == nil {
		warnings = c.Health.Update(detailedChecks, started, warnings)
	} else {
		warnings = c.Health.WithSince(detailedChecks, started, warnings)
	}
	s.Health = append(s.Health, warnings...)
	return warnings
}

func (c *Collector) hostWarnings() (warnings []health.Warning) {
	for _, f := range c.features() {
		if f.HostWarnings != nil {
			warnings = append(warnings, f.HostWarnings()...)
		}
	}
	return warnings
}
