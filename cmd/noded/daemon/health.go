package daemon

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/features/diagnostics/hostdiagnostics"
	"github.com/tripod-cluster/tripod/features/diagnostics/node/nodeprobe"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/nodeagent/feature"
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

// healthChecker runs the node's health checks, and reports their results to the operator, the peers and systemd.
type healthChecker struct {
	statusCollector
	api             *apiClient
	prober          *nodeprobe.Prober
	featureWarnings func() []health.Warning
	tracker         health.Tracker
	startReported   chan struct{} // closed when systemd has been told that the start has ended
}

func (h *healthChecker) feature() feature.Feature {
	return feature.Feature{
		Tasks: []feature.Task{feature.Forever("systemd", h.notifySystemd), feature.Forever("health checks", h.runHealthChecks)},
		Routes: []hostapi.Handler{
			hostapi.Handle(statusRoute, func(ctx context.Context, _ hostapi.None) (Status, error) { return h.operatorStatus(ctx), nil }),
			hostapi.Handle(hostdiagnostics.WarningsRoute, func(context.Context, hostapi.None) ([]health.Warning, error) { return h.tracker.Active(), nil }),
		},
	}
}

// runHealthChecks repeats the checks that may block, until ctx is cancelled. It sends no request to the peers while the
// node's writes succeed.
func (h *healthChecker) runHealthChecks(ctx context.Context) {
	for delay.Sleep(ctx, hostCheckInterval) {
		h.checkHost(ctx, &Status{Node: h.node.Name})
		if last := h.api.writes.lastWrite.Load(); last == nil || time.Since(*last) >= writeOverdueAfter {
			h.checkQuorum(ctx)
		} else {
			h.tracker.Update(quorumCheck, *last, nil) // The cluster had a quorum when it accepted that write.
		}
	}
}

// fullStatus runs all checks, including those that need containerd or the peers. It takes at most nine seconds.
func (h *healthChecker) fullStatus(ctx context.Context) Status {
	// A client that hangs up must not make the checks fail, because their results are recorded.
	ctx = context.WithoutCancel(ctx)
	quorum := make(chan []health.Warning, 1)
	go func() { quorum <- h.checkQuorum(ctx) }()
	s := h.checkComponents()
	host := h.checkHost(ctx, &s)
	if s.Heartbeat == "" && s.Absent == "" { // Otherwise the request would only time out.
		if s.Reachability = h.checkReachability(ctx); s.Reachability == nil {
			host = append(host, health.New(health.StatusIncomplete, s.Node, "no peer has answered whether it can connect to this node"))
		}
	}
	// Reachability is not recorded here, because the peers monitor it.
	s.Health = health.Limit(slices.Concat(<-quorum, host, s.Reachability.warnings(s.Node), s.Health), maxWarningsPerCode)
	s.Warnings = health.Messages(health.Advice(s.Health))
	return s
}

// checkComponents returns the state of the components with their warnings, and records those.
func (h *healthChecker) checkComponents() Status {
	started := time.Now()
	s := h.status()
	s.Health = h.tracker.Update(componentChecks, started, mergeWarnings(s.componentWarnings(started), h.featureWarnings()))
	h.agent.SetCriticalProblem(criticalProblem(s.Health, started))
	return s
}

// checkHost sets the fields of s that come from containerd. It records and returns the warnings about containerd and the
// host's settings.
func (h *healthChecker) checkHost(ctx context.Context, s *Status) []health.Warning {
	started := time.Now()
	ctx, cancel := context.WithTimeout(ctx, hostCheckTimeout)
	defer cancel()
	if v, err := h.agent.Pods().Runtime().Version(ctx, ""); err != nil {
		s.RuntimeProblem = "containerd does not answer: " + err.Error()
	} else {
		s.Runtime = v.RuntimeName + "://" + v.RuntimeVersion
		s.RuntimeProblem = h.agent.CgroupDriverMismatch(ctx)
		s.Sandbox, s.SandboxPending = h.agent.SandboxProblem(ctx)
		s.SandboxFailures = h.agent.SandboxFailures()
	}
	return h.tracker.Update(hostChecks, started, append(s.runtimeWarnings(), h.hostWarnings(ctx)...))
}

// checkQuorum records and returns a warning if the peers that this node reaches have no quorum.
func (h *healthChecker) checkQuorum(ctx context.Context) []health.Warning {
	started := time.Now()
	var warnings []health.Warning
	if leaderless := h.api.client.PeersWithoutQuorum(ctx); len(leaderless) > 0 {
		warnings = append(warnings, health.Newf(health.QuorumLost, "",
			"the control plane has no quorum: controld at %s knows no leader, and this node reaches no peer that is ready; see `controld status` on a peer", strings.Join(leaderless, ", ")))
	}
	return h.tracker.Update(quorumCheck, started, warnings)
}
