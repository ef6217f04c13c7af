package whatif

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/features/whatif/report"
	"github.com/tripod-cluster/tripod/scheduling/simulation"
)

// maxWarnings limits the number of hosts in a list of warnings.
const maxWarnings = 10

// FailureWarnings describes the hosts whose failure would leave something with several replicas without a ready one.
// It stops when ctx ends. It checks the hosts that have all ready replicas of something first, and says so if it omits
// one of those. Any other host can cause such an outage only through preemption.
func (a *Analyzer) FailureWarnings(ctx context.Context) (warnings []string) {
	if len(a.hosts) < 2 {
		return nil // There is nowhere to spread the replicas to.
	}
	critical := map[string]bool{}
	for key, size := range a.groups.sizes {
		if isReplicated(key.kind, size.replicas) {
			critical[size.onlyNode] = true
		}
	}
	for node, addresses := range a.soleAnnouncers {
		for _, lost := range addresses {
			critical[node] = critical[node] || a.groups.sizes[lost.service].replicas > 1
		}
	}
	var first, rest []string
	for _, name := range a.Hosts() {
		if critical[name] || !a.quorumWithout(a.hosts[name]).Survives {
			first = append(first, name)
		} else {
			rest = append(rest, name)
		}
	}
	for i, name := range slices.Concat(first, rest) {
		answer, err := a.Analyze(ctx, Question{Host: name, Scenario: report.Failure})
		if err != nil || len(warnings) == maxWarnings {
			if i < len(first) {
				warnings = append(warnings, fmt.Sprintf("further hosts (%d) are single points of failure: see `controld whatif node`", len(first)-i))
			}
			break
		}
		if effects := describeReplicatedOutages(answer); effects != "" {
			warnings = append(warnings, fmt.Sprintf("the loss of %s would %s: see `controld whatif node %[1]s`", name, effects))
		}
	}
	return warnings
}

// isReplicated excludes Jobs, whose pods share work and do not stand in for each other.
func isReplicated(kind string, replicas int) bool { return replicas > 1 && kind != "Job" }

func describeReplicatedOutages(answer report.Host) string {
	var stopped, interrupted, effects []string
	if !answer.Quorum.Survives && answer.Quorum.Voters > 1 {
		stopped = append(stopped, "the control plane")
	}
	for _, impact := range slices.Concat(answer.Workloads, answer.Services) {
		switch {
		case !isReplicated(impact.Kind, impact.Replicas) || impact.Outcome == report.Survives:
		case impact.Outcome == report.Stops:
			stopped = append(stopped, impact.String())
		default:
			interrupted = append(interrupted, impact.String())
		}
	}
	if len(stopped) > 0 {
		effects = append(effects, "stop "+report.Abbreviate(stopped))
	}
	if len(interrupted) > 0 {
		effects = append(effects, "interrupt "+report.Abbreviate(interrupted))
	}
	return strings.Join(effects, ", and ")
}

// DrainWarnings describes the nodes whose drain would leave pods without a node, or would preempt other pods. It stops
// when ctx ends, and then says how many nodes it has not checked.
func (a *Analyzer) DrainWarnings(ctx context.Context, nodes []string) (warnings []string) {
	for i, name := range nodes {
		if a.sim.Node(name) == nil {
			continue
		}
		answer, err := a.Analyze(ctx, Question{Host: name, Scenario: report.Drain})
		if err != nil || len(warnings) == maxWarnings {
			return append(warnings, fmt.Sprintf("the drains of the remaining nodes (%d) were not simulated: see `controld whatif node --drain`", len(nodes)-i))
		}
		if effects := describeDrainProblems(answer); effects != "" {
			warnings = append(warnings, fmt.Sprintf("the drain of %s would %s: see `controld whatif node %[1]s --drain`", name, effects))
		}
	}
	return warnings
}

func describeDrainProblems(answer report.Host) string {
	var stopped, preempted, effects []string
	for _, pod := range answer.Pods {
		preempted = append(preempted, pod.Preempts...)
		if reason := simulation.Reason(pod.Reason); pod.Outcome == report.Stops && reason != reasonDaemonSet && reason != reasonStaticPod {
			stopped = append(stopped, fmt.Sprintf("%s/%s (%s)", pod.Namespace, pod.Name, pod.Reason))
		}
	}
	if len(stopped) > 0 {
		effects = append(effects, "leave "+report.Abbreviate(stopped)+" without a replacement")
		if len(answer.BlockingBudgets) > 0 {
			effects = append(effects, "wait for the disruption budget "+report.Abbreviate(answer.BlockingBudgets))
		}
	}
	if len(preempted) > 0 {
		effects = append(effects, "preempt "+report.Abbreviate(preempted))
	}
	return strings.Join(effects, ", and ")
}
