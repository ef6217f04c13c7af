// Package nodewarnings adds the nodes' own warnings to a peer's status, so that they reach an operator who is not looking
// at that node.
//
// The catalog says which codes are relayed (health.Relay). A node is not trusted: it can report only those codes, only
// about itself, and with the catalog's severity and next step.
package nodewarnings

import (
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

const (
	// lastingAfter is how old a warning with health.RelayIfLasting must be.
	lastingAfter = 5 * time.Minute
	// holdTime keeps a warning that is no longer reported. A restarted noded needs a minute to repeat all its checks, and is
	// asked once a minute.
	holdTime = 150 * time.Second
	// maxReportAge ends the warnings of a node that is Ready but does not answer, for example after a rollback.
	maxReportAge = 15 * time.Minute

	// maxPerCode keeps the status small if all nodes have the same problem.
	maxPerCode      = 100
	maxPerNode      = 20
	maxMessageBytes = 600
	maxSubjectBytes = 100
)

// Reports has the last report of each node.
type Reports interface {
	// NodeWarnings is indexed by node name.
	NodeWarnings() map[string][]health.Warning
	NodeReportTime(node string) time.Time
}

// Feature relays the warnings of the nodes that exist.
func Feature(nodes func() []*corev1.Node, reports Reports) feature.Feature {
	var r relay
	return feature.Feature{Warnings: func() []health.Warning { return r.update(nodes(), reports, time.Now()) }}
}

// relay is safe for concurrent use.
type relay struct {
	mu sync.Mutex
	// nodes has no node without warnings.
	nodes map[string]nodeWarnings
}

type nodeWarnings map[key]entry

type key struct {
	code    health.Code
	subject string
}

type entry struct {
	warning             health.Warning
	firstSeen, lastSeen time.Time
	shown               bool
}

// update returns the warnings to show. It leaves out a node that is not Ready, because its report is outdated and it has a
// warning already.
func (r *relay) update(nodes []*corev1.Node, reports Reports, now time.Time) (warnings []health.Warning) {
	r.mu.Lock()
	defer r.mu.Unlock()
	next, reported := map[string]nodeWarnings{}, reports.NodeWarnings()
	for _, node := range nodes {
		if len(reported[node.Name])+len(r.nodes[node.Name]) == 0 || !kubenode.IsReady(node) {
			continue
		}
		reportTime := reports.NodeReportTime(node.Name)
		if now.Sub(reportTime) > maxReportAge {
			continue
		}
		entries := r.nodes[node.Name].next(node.Name, reported[node.Name], reportTime)
		for _, e := range entries {
			next[node.Name] = entries
			if e.shown {
				warnings = append(warnings, e.warning)
			}
		}
	}
	r.nodes = next
	health.Sort(warnings)
	warnings = health.Limit(warnings, maxPerCode)
	for i := range warnings {
		warnings[i].Relayed = true
	}
	return warnings
}

// next measures ages at the time of the report, so that an old report does not make a brief problem a lasting one.
func (previous nodeWarnings) next(node string, reported []health.Warning, reportTime time.Time) nodeWarnings {
	next := nodeWarnings{}
	for _, w := range reported {
		definition, _ := health.Lookup(w.Code)
		k := key{w.Code, health.Printable(health.Truncate(w.Subject, maxSubjectBytes))}
		if _, repeated := next[k]; repeated || definition.Relay == health.RelayNever || len(next) == maxPerNode {
			continue
		}
		e, known := previous[k]
		if !known {
			e.firstSeen = reportTime
		}
		since := e.warning.Since // A restart of noded resets that of w.
		if since.IsZero() && w.Since.Unix() > 0 && w.Since.Before(reportTime) {
			since = w.Since
		}
		// The node's time lets a peer that has just started agree with the others. It is useless if that clock is ahead.
		isLasting := reportTime.Sub(e.firstSeen) >= lastingAfter || !since.IsZero() && reportTime.Sub(since) >= lastingAfter
		e.warning = health.New(w.Code, node, message(node, w.Message)).WithSubject(k.subject)
		e.warning.Since = since
		e.lastSeen, e.shown = reportTime, e.shown || isLasting || definition.Relay == health.RelayAtOnce
		next[k] = e
	}
	for k, e := range previous {
		if _, current := next[k]; !current && e.shown && reportTime.Sub(e.lastSeen) < holdTime && len(next) < maxPerNode {
			next[k] = e
		}
	}
	return next
}

func message(node, text string) string {
	text = strings.TrimPrefix(text, "on "+node+", ")
	return "on node " + node + ", " + health.Printable(health.Truncate(text, maxMessageBytes))
}
