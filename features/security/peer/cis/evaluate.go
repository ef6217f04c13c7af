package cis

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/features/security/securityapi"
)

const (
	benchmark = "CIS Kubernetes Benchmark 1.12"
	// maxEvidence limits the items that one finding lists.
	maxEvidence = 500

	reasonNotInspected = "the host could not be inspected"
	fixNotInspected    = "Start or upgrade the hosts that could not be inspected, or remove them from the cluster."
	fixHarden          = "Run `controld harden --profile cis`."
)

// assessment is the benchmark's classification of a control. The audit also measures many of the manual ones.
type assessment bool

const (
	automated assessment = true
	manual    assessment = false
)

type finding = securityapi.AuditFinding

// check evaluates a control. It returns at least one finding.
type check func(*clusterState) []finding

type control struct {
	id         string
	assessment assessment
	title      string
	check      check
	fix        string
}

// allControls lists the controls in the benchmark's order.
var allControls = slices.Concat(peerFileControls, apiServerControls, controllerControls, etcdControls, authenticationAndAuditControls, nodeControls, rbacControls, workloadControls)

var worstFirst = []securityapi.AuditStatus{securityapi.AuditFail, securityapi.AuditManual, securityapi.AuditPass, securityapi.AuditNotApplicable}

func evaluate(c *clusterState, now time.Time) securityapi.AuditReport {
	report := securityapi.AuditReport{Benchmark: benchmark, Time: now.UTC().Truncate(time.Second), Hosts: append(describeHosts("peer", c.peers), describeHosts("node", c.nodes)...)}
	for _, control := range allControls {
		result := control.evaluate(c)
		report.Controls = append(report.Controls, result)
		switch result.Status {
		case securityapi.AuditPass:
			report.Summary.Pass++
		case securityapi.AuditManual:
			report.Summary.Manual++
		case securityapi.AuditNotApplicable:
			report.Summary.NotApplicable++
		case securityapi.AuditFail:
			report.Summary.Fail++
			if result.Automated {
				report.Summary.AutomatedFail++
			}
		}
	}
	return report
}

func (c control) evaluate(state *clusterState) securityapi.AuditControl {
	findings := c.check(state)
	slices.SortStableFunc(findings, func(a, b finding) int {
		return slices.Index(worstFirst, a.Status) - slices.Index(worstFirst, b.Status)
	})
	worst := findings[0]
	result := securityapi.AuditControl{ID: c.id, Title: c.title, Automated: c.assessment == automated, Status: worst.Status, Reason: worst.Reason, Findings: findings}
	if worst.Reason == reasonNotInspected {
		result.Fix = fixNotInspected
	} else if worst.Status == securityapi.AuditFail || worst.Status == securityapi.AuditManual {
		result.Fix = c.fix
	}
	return result
}

func describeHosts[State any](role string, hosts []host[State]) []securityapi.AuditHost {
	described := make([]securityapi.AuditHost, len(hosts))
	for n, h := range hosts {
		described[n] = securityapi.AuditHost{Name: h.name, Role: role}
		if h.err != nil {
			described[n].Error = h.err.Error()
		}
	}
	return described
}

func onPeers(f func(*PeerState) finding) check {
	return func(c *clusterState) []finding { return onHosts(c.peers, f, fail("no peer is known")) }
}

func onNodes(f func(*nodeState) finding) check {
	return func(c *clusterState) []finding { return onHosts(c.nodes, f, notApplicable("the cluster has no nodes")) }
}

// onHosts evaluates f for each host and merges equal findings. The hosts that could not be inspected fail, and come last.
func onHosts[State any](hosts []host[State], f func(*State) finding, withoutHosts finding) (findings []finding) {
	if len(hosts) == 0 {
		return []finding{withoutHosts}
	}
	notInspected := fail(reasonNotInspected)
	for _, h := range hosts {
		if h.err != nil {
			notInspected.Hosts = append(notInspected.Hosts, h.name)
			continue
		}
		found := f(h.state)
		n := slices.IndexFunc(findings, func(other finding) bool {
			return other.Status == found.Status && other.Reason == found.Reason && slices.Equal(other.Evidence, found.Evidence)
		})
		if n < 0 {
			n, findings = len(findings), append(findings, found)
		}
		findings[n].Hosts = append(findings[n].Hosts, h.name)
	}
	if len(notInspected.Hosts) > 0 {
		findings = append(findings, notInspected)
	}
	return findings
}

func onCluster(f func(*clusterState) finding) check {
	return func(c *clusterState) []finding { return []finding{f(c)} }
}

// noCounterpart is the check of a control about a file or setting that Tripod does not have.
func noCounterpart(reason string) check {
	return onCluster(func(*clusterState) finding { return notApplicable(reason) })
}

func newFinding(status securityapi.AuditStatus, reason string, items []string) finding {
	items = slices.Compact(slices.Sorted(slices.Values(items)))
	if len(items) > maxEvidence {
		items = append(items[:maxEvidence], fmt.Sprintf("and %d more", len(items)-maxEvidence))
	}
	return finding{Status: status, Reason: reason, Evidence: items}
}

func pass(reason string, items ...string) finding {
	return newFinding(securityapi.AuditPass, reason, items)
}

func fail(reason string, items ...string) finding {
	return newFinding(securityapi.AuditFail, reason, items)
}

func review(reason string, items ...string) finding {
	return newFinding(securityapi.AuditManual, reason, items)
}

func notApplicable(reason string) finding {
	return newFinding(securityapi.AuditNotApplicable, reason, nil)
}

// passIf passes or fails with a reason that states the observed value.
func passIf(ok bool, format string, args ...any) finding {
	if ok {
		return pass(fmt.Sprintf(format, args...))
	}
	return fail(fmt.Sprintf(format, args...))
}

// reviewIfAny passes if there are no items, and otherwise asks for their review. what is a plural noun phrase.
func reviewIfAny(what string, items []string) finding {
	if len(items) == 0 {
		return pass("there are no " + what)
	}
	return review("review the "+what, items...)
}

// finding passes with the given reason, or fails with the verification's error.
func (v verification) finding(reason string) finding {
	if v.OK {
		return pass(reason)
	}
	return fail(cmp.Or(v.Error, "the host did not report a result"))
}
