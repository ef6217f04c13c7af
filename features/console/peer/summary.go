package peer

import (
	"context"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/console/consoleapi"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/remote"
)

const maxWarningsPerGroup = 200

// causes are the problems that bring others with them, with the most fundamental first.
var causes = []health.Code{health.PeerAddressMissing, health.QuorumLost, health.PeerUnreachable, health.NodeNotReady}

func isCurrent(s peer.Status) bool { return s.Ready && s.Leader != "" }

// outdated returns nil if the peer's data is current.
func (b *builder) outdated() *consoleapi.Outdated {
	if isCurrent(b.state) {
		return nil
	}
	o := &consoleapi.Outdated{Message: "The peer that provided this data is not serving. Hosts and workloads may have failed since then."}
	for _, w := range b.state.Health {
		noQuorum := w.Code == health.QuorumLost && w.Host == "" // With a host, it is only that host's view.
		if noQuorum {
			o.Message = "The peers have no quorum, so nothing new is recorded. Hosts and workloads may have failed since then."
		}
		notServing := w.Code == health.PeerNotServing && w.Host == b.state.Name
		if (noQuorum || notServing) && !w.Since.IsZero() && (o.Since.IsZero() || w.Since.Before(o.Since)) {
			o.Since = w.Since
		}
	}
	if !b.site {
		o.Message = "The control plane is not serving, so your workloads may have failed since then. Tell an administrator if that lasts."
	}
	return o
}

// summarize gives the verdict. It is never "ok" if something could not be read.
func (b *builder) summarize(warnings []health.Warning) {
	warnings = slices.Clone(warnings)
	health.Sort(warnings)
	problems, s := health.Problems(warnings), &b.page.Summary
	s.Problems = len(problems)
	if b.page.Static || b.query.View == consoleapi.ViewOverview {
		s.Warnings = groupWarnings(warnings)
	}
	found := knownProblems(warnings)
	switch {
	case len(found) > 0:
		s.First = new(warningOf(firstToFix(found)))
		s.Verdict, s.Headline = s.First.Severity, "Something needs attention"
		if s.Verdict == consoleapi.LevelCritical {
			s.Headline = "Something needs attention now"
		}
	case hasUnwell(s.Peers), hasUnwell(s.Nodes): // Their warnings can come a moment later.
		s.Verdict, s.Headline = consoleapi.LevelWarning, "A host needs attention"
	case len(problems) > 0:
		s.First = new(warningOf(problems[0]))
		fallthrough
	case len(b.page.Gaps) > 0, b.page.Outdated != nil, slices.ContainsFunc(warnings, func(w health.Warning) bool { return w.Code == health.StatusIncomplete }):
		s.Verdict, s.Headline = consoleapi.LevelUnknown, "Not everything could be checked"
	case b.site:
		s.Verdict, s.Headline = consoleapi.LevelOK, "No problems found"
	case len(b.namespaces) == 0:
		s.Verdict, s.Headline = consoleapi.LevelUnknown, "You may not see any namespace"
	default:
		s.Verdict, s.Headline = consoleapi.LevelOK, "No problems found in what you may see"
	}
}

// knownProblems returns the problems, except that something could not be checked.
func knownProblems(warnings []health.Warning) []health.Warning {
	return slices.DeleteFunc(slices.Clone(health.Problems(warnings)), func(w health.Warning) bool { return w.Code == health.StatusIncomplete })
}

func hasUnwell(c *consoleapi.Count) bool { return c != nil && c.Well < c.Total }

// firstToFix returns the most fundamental of the most severe problems, which are sorted.
func firstToFix(problems []health.Warning) health.Warning {
	for _, code := range causes {
		if i := slices.IndexFunc(problems, func(w health.Warning) bool { return w.Code == code && w.Severity == problems[0].Severity }); i >= 0 {
			return problems[i]
		}
	}
	return problems[0]
}

func warningOf(w health.Warning) consoleapi.Warning {
	warning := consoleapi.Warning{
		Code: string(w.Code), Severity: levelOf(w.Severity), Title: w.Title(), Host: w.Host, Subject: w.Subject,
		Message: remote.OmitApplicationError(w.Message), Since: w.Since, NextStep: w.NextStep,
	}
	if title, ok := objectTitles[w.Code]; ok {
		warning.Title = title
	}
	return warning
}

func groupWarnings(sorted []health.Warning) []consoleapi.WarningGroup {
	var groups []consoleapi.WarningGroup
	for i, w := range sorted {
		if i == 0 || w.Code != sorted[i-1].Code || w.Severity != sorted[i-1].Severity {
			groups = append(groups, consoleapi.WarningGroup{Title: warningOf(w).Title})
		}
		group := &groups[len(groups)-1]
		if group.Total++; group.Total <= maxWarningsPerGroup {
			group.Items = append(group.Items, warningOf(w))
		}
	}
	return groups
}

// These codes exist only in the console and the report.
const (
	unwellWorkload health.Code = "workload"
	unwellVolume   health.Code = "volume"
)

var objectTitles = map[health.Code]string{unwellWorkload: "A workload is not well", unwellVolume: "A volume needs attention"}

// objectWarnings derives warnings from the objects that the user may list.
func (b *builder) objectWarnings() (warnings []health.Warning) {
	add := func(code health.Code, level consoleapi.Level, subject, message, nextStep string) {
		if b.site && level == consoleapi.LevelCritical { // One workload that is starting is no emergency for the site.
			level = consoleapi.LevelWarning
		}
		warnings = append(warnings, health.Warning{Code: code, Severity: health.Severity(level), Subject: subject, Message: message, NextStep: nextStep})
	}
	for _, w := range b.visibleWorkloads() {
		if isProblem(w.Level) {
			subject := w.Kind + " " + w.Namespace + "/" + w.Name
			add(unwellWorkload, w.Level, subject, subject+" is "+strings.ToLower(w.State), "Open it under Workloads in the console to see why.")
		}
	}
	for _, v := range b.visibleVolumes() {
		if isProblem(v.Level) {
			name := v.Namespace + "/" + v.Name
			add(unwellVolume, v.Level, name, "PVC "+name+" "+v.problem, "Open Volumes, and run `kubectl describe pvc "+v.Name+" -n "+v.Namespace+"`.")
		}
	}
	return warnings
}

// addCounts writes other fields of the summary than summarize does.
func (b *builder) addCounts(context.Context) {
	s := &b.page.Summary
	s.Workloads, s.Volumes = &consoleapi.Count{}, &consoleapi.Count{}
	for _, w := range b.visibleWorkloads() {
		count(s.Workloads, w.Level)
	}
	for _, v := range b.visibleVolumes() {
		count(s.Volumes, v.Level)
	}
	if !b.site {
		return
	}
	s.Peers = &consoleapi.Count{}
	for _, p := range b.state.Peers {
		count(s.Peers, b.peerRow(p).Level)
	}
	if nodes, err := b.nodes(); b.known("the nodes", err) {
		s.Nodes = &consoleapi.Count{}
		for _, node := range nodes {
			_, level := nodeState(node)
			count(s.Nodes, level)
		}
	}
}

func count(c *consoleapi.Count, level consoleapi.Level) {
	if c.Total++; !isProblem(level) {
		c.Well++
	}
}

func (b *builder) addOperations(ctx context.Context) {
	if b.Sources.operations == nil {
		return
	}
	operations := b.operations.get(ctx, none{})
	b.known("all operations", operations.err)
	for _, o := range operations.value {
		b.page.Operations = append(b.page.Operations, consoleapi.Operation{Kind: string(o.Kind), State: string(o.State), Progress: o.Progress, Cancel: o.Cancel})
	}
}
