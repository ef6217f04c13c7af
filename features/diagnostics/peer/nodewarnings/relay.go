// Package nodewarnings adds the nodes' own warnings to a peer's status, so that they reach an operator who is not looking
// at that node.
//
// The catalog says which codes are relayed (health.Relay), and the leader decides when. A node is not trusted: it can report
// only those codes, only about itself, and with the catalog's severity and next step.
package nodewarnings

import (
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

// maxPerCode keeps the status small if all nodes have the same problem.
const maxPerCode = 100

// Reports has the warnings to relay.
type Reports interface {
	// NodeWarnings is indexed by node name. The warnings have passed usage.BoundWarnings.
	NodeWarnings() map[string][]health.Warning
}

// Feature relays the warnings of the nodes that exist.
func Feature(nodes func() []*corev1.Node, reports Reports) feature.Feature {
	return feature.Feature{Warnings: func() []health.Warning { return relay(nodes(), reports.NodeWarnings()) }}
}

// relay leaves out a node that is not Ready, because its report is outdated and it has a warning already.
func relay(nodes []*corev1.Node, reported map[string][]health.Warning) (warnings []health.Warning) {
	for _, node := range nodes {
		if len(reported[node.Name]) == 0 || !kubenode.IsReady(node) {
			continue
		}
		first := len(warnings)
		for _, w := range reported[node.Name] {
			if slices.ContainsFunc(warnings[first:], func(other health.Warning) bool { return other.Code == w.Code && other.Subject == w.Subject }) {
				continue
			}
			message := "on node " + node.Name + ", " + strings.TrimPrefix(w.Message, "on "+node.Name+", ")
			relayed := health.New(w.Code, node.Name, message).WithSubject(w.Subject)
			relayed.Since = w.Since
			warnings = append(warnings, relayed)
		}
	}
	health.Sort(warnings)
	warnings = health.Limit(warnings, maxPerCode)
	for i := range warnings {
		warnings[i].Relayed = true
	}
	return warnings
}
