package controlplane

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/internal/diagnostics/health"
	"github.com/tripod-cluster/tripod/internal/diagnostics/health/healthmetrics"
	"github.com/tripod-cluster/tripod/internal/power/autoscaling"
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

// connectHealth connects the health tracker to the metrics and to the exchange of problems between peers.
func (p *Peer) connectHealth(reg prometheus.Registerer) {
	reg.MustRegister(healthmetrics.Collector{Tracker: &p.health})
	p.problems.HostChecks = func() []health.Warning {
		return slices.Concat(p.timeWarnings(), p.readdressWarnings(), p.leader.StandbyWarnings())
	}
	p.problems.Waiting = func() string { return p.readiness.Waiting() }
	p.problems.WithSince = func(w []health.Warning) []health.Warning { return p.health.WithSince(basicChecks, time.Now(), w) }
}

// runHealthChecks keeps p.health current until ctx is cancelled, also while nobody asks for the status.
func (p *Peer) runHealthChecks(ctx context.Context) error {
	var detailedDue time.Time
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(basicCheckInterval):
		}
		started := time.Now()
		checkCtx, cancel := context.WithTimeout(ctx, basicCheckInterval)
		if s := p.basicStatus(checkCtx); ctx.Err() == nil {
			p.runBasicChecks(&s, started)
			if s.Ready && !started.Before(detailedDue) {
				detailedDue = started.Add(detailedCheckDelay(p.runDetailedChecks(checkCtx, &s, started)))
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
func (p *Peer) runBasicChecks(s *peer.Status, started time.Time) {
	reported := slices.Concat(p.problems.HostProblems(), p.poweroffWarnings(), p.sharedAddressWarnings())
	reported = append(reported, p.guard.Memory.Warnings()...)
	s.Problems = health.Messages(health.Problems(reported))
	warnings := append(s.BasicWarnings(), reported...)
	if !s.Ready && slices.ContainsFunc(reported, func(w health.Warning) bool { return w.Code == health.PeerAddressMissing }) {
		// These are only consequences, and their advice to remove peers or to recover the cluster would do harm.
		warnings = slices.DeleteFunc(warnings, func(w health.Warning) bool { return w.Code == health.QuorumLost || w.Code == health.PeerUnreachable })
	}
	s.Health = p.health.Update(basicChecks, started, warnings)
}

// runDetailedChecks adds the remaining fields and their warnings to s, and returns those warnings. It records them only if
// the peer serves and ctx has not ended, because some checks are skipped otherwise.
func (p *Peer) runDetailedChecks(ctx context.Context, s *peer.Status, started time.Time) []health.Warning {
	s.Encryption, s.Authorities = p.encryptionStatus(), p.certs.Status()
	var warnings []health.Warning
	s.Supply, warnings = p.artifacts.Status(ctx)
	if s.Ready {
		reported := p.problems.OtherPeerProblems(ctx, s.Peers)
		revocations := p.artifacts.RevocationWarnings(ctx, s.Peers)
		p.problems.MarkUnreachableNodes(ctx, s.Peers, s.Nodes)
		reported = append(reported, health.FromMessages(health.PowerControlFailing, "", p.powerManager().Problems(ctx)...)...)
		reported = append(reported, warningsByNode(health.AutoscalingFailing, autoscaling.Problems(p.api.CachedNodes()))...)
		if !p.id.Alone { // A test restore has no nodes to fence.
			reported = append(reported, warningsByNode(health.FencingDegraded, p.fencing.Warnings())...)
		}
		s.Security = p.securityStatus()
		s.Supply.Notes = p.artifacts.VersionNotes(s.Peers, s.Nodes)
		s.Supply.Worries = append(s.Supply.Worries, revocations...)
		s.Problems = append(s.Problems, health.Messages(health.Problems(reported))...)
		warnings = slices.Concat(warnings, reported, health.FromMessages(health.RevokedKeyTrusted, "", revocations...))
	}
	warnings = append(warnings, s.DetailedWarnings(time.Now())...)
	if s.Ready && ctx.Err() == nil {
		warnings = p.health.Update(detailedChecks, started, warnings)
	} else {
		warnings = p.health.WithSince(detailedChecks, started, warnings)
	}
	s.Health = append(s.Health, warnings...)
	return warnings
}

// warningsByNode returns a warning for each message. If a message starts with "node NAME", that node is its host.
func warningsByNode(code health.Code, messages []string) []health.Warning {
	warnings := health.FromMessages(code, "", messages...)
	for i, w := range warnings {
		if rest, found := strings.CutPrefix(w.Message, "node "); found {
			name, _, _ := strings.Cut(rest, " ")
			warnings[i].Host = strings.TrimSuffix(name, ":")
		}
	}
	return warnings
}
