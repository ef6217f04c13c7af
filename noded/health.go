package noded

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tripod-cluster/tripod/internal/diagnostics/health"
	"github.com/tripod-cluster/tripod/internal/diagnostics/health/healthmetrics"
)

// The groups of a node's health checks.
const (
	// componentChecks read the state of noded's components. notifySystemd repeats them.
	componentChecks = "components"
	// hostChecks query containerd and the kernel.
	hostChecks = "host"
	// quorumCheck asks the peers.
	quorumCheck = "quorum"
)

const (
	hostCheckInterval = time.Minute
	hostCheckTimeout  = 3 * time.Second
	// maxWarningsPerCode keeps the status within the size limit of GetStatus.
	maxWarningsPerCode = 100
)

func (d *daemon) healthMetrics() prometheus.Collector {
	return healthmetrics.Collector{Tracker: &d.health}
}

// runHealthChecks repeats the checks that may block, until ctx is cancelled. It sends no request to the peers while the
// node's writes succeed.
func (d *daemon) runHealthChecks(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(hostCheckInterval):
		}
		d.checkHost(ctx, &Status{Node: d.node.Name})
		if last := d.apiWrites.lastWrite.Load(); last == nil || time.Since(*last) >= writeOverdueAfter {
			d.checkQuorum(ctx)
		} else {
			d.health.Update(quorumCheck, *last, nil) // The cluster had a quorum when it accepted that write.
		}
	}
}

// fullStatus runs all checks, including those that need containerd or the peers. It takes at most nine seconds.
func (d *daemon) fullStatus(ctx context.Context) Status {
	// A client that hangs up must not make the checks fail, because their results are recorded.
	ctx = context.WithoutCancel(ctx)
	quorum := make(chan []health.Warning, 1)
	go func() { quorum <- d.checkQuorum(ctx) }()
	s := d.checkComponents()
	host := d.checkHost(ctx, &s)
	if s.Heartbeat == "" && s.Absent == "" { // Otherwise the request would only time out.
		s.Reachability = d.checkReachability(ctx)
	}
	// Reachability is not recorded here, because the peers monitor it.
	s.Health = health.Limit(slices.Concat(<-quorum, host, s.Reachability.warnings(s.Node), s.Health), maxWarningsPerCode)
	s.Warnings = health.Messages(health.Advice(s.Health))
	return s
}

// checkComponents returns the state of the components with their warnings, and records those.
func (d *daemon) checkComponents() Status {
	started := time.Now()
	s := d.status()
	s.Health = d.health.Update(componentChecks, started, slices.Concat(d.poweroffWarnings(), s.componentWarnings(started), d.timeWarnings()))
	return s
}

// checkHost sets the fields of s that come from containerd. It records and returns the warnings about containerd and the
// host's settings.
func (d *daemon) checkHost(ctx context.Context, s *Status) []health.Warning {
	started := time.Now()
	ctx, cancel := context.WithTimeout(ctx, hostCheckTimeout)
	defer cancel()
	if v, err := d.agent.Pods().Runtime().Version(ctx, ""); err != nil {
		s.RuntimeProblem = "containerd does not answer: " + err.Error()
	} else {
		s.Runtime = v.RuntimeName + "://" + v.RuntimeVersion
		s.RuntimeProblem = d.agent.CgroupDriverMismatch(ctx)
		s.Sandbox, s.SandboxPending = d.agent.SandboxProblem(ctx)
		s.SandboxFailures = d.agent.SandboxFailures()
	}
	return d.health.Update(hostChecks, started, append(s.runtimeWarnings(), d.hostWarnings(ctx)...))
}

// checkQuorum records and returns a warning if the peers that this node reaches have no quorum.
func (d *daemon) checkQuorum(ctx context.Context) []health.Warning {
	started := time.Now()
	var warnings []health.Warning
	if leaderless := d.client.PeersWithoutQuorum(ctx); len(leaderless) > 0 {
		warnings = append(warnings, health.Newf(health.QuorumLost, "",
			"the control plane has no quorum: controld at %s knows no leader, and this node reaches no peer that is ready; see `controld status` on a peer", strings.Join(leaderless, ", ")))
	}
	return d.health.Update(quorumCheck, started, warnings)
}
