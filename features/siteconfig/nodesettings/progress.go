package nodesettings

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

// ProgressRoute says how far the nodes are with the stored section. The peer answers from its cache of the Nodes.
var ProgressRoute = hostapi.Define[hostapi.None, Progress](hostapi.Spec{
	Method: "GET", Path: "/v1/site/nodes", Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum,
})

// ReportAnnotation is the annotation of a Node that has its Report as JSON. A missing one is an empty Report. The node
// feed leaves it out, because every node would otherwise receive the report of every other.
const ReportAnnotation = "tripod.dev/site-settings"

// Report is what a node has done with the values that the site has for it.
type Report struct {
	// Digest is that of the values. The node runs with all of them, except for the keys below.
	Digest   string    `json:"digest,omitempty"`
	Refusals []Refusal `json:"refusals,omitempty"`
	// OwnKeys have another value because of the host's noded.yaml.
	OwnKeys []string `json:"ownKeys,omitempty"`
}

// Refusal says why a node keeps the previous values of some keys.
type Refusal struct {
	Keys   []string `json:"keys"`
	Reason string   `json:"reason"`
}

// Warning describes the refusal of a node.
func (r Refusal) Warning(node string) health.Warning {
	keys := strings.Join(r.Keys, ", ")
	return health.Newf(health.NodeSettingsRefused, node, "node %s does not use the site's %s: %s", node, keys, r.Reason).WithSubject(keys)
}

// Digest identifies the values. It is empty if there are none.
func (v Values) Digest() string {
	if len(v) == 0 {
		return ""
	}
	text, _ := json.Marshal(v) // Each value was encoded or decoded as JSON.
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:8])
}

// Progress lists the nodes that do not run with all of the site's values, sorted by name.
type Progress struct {
	// Pending are the Ready nodes that have not dealt with their values yet, and Offline the other such nodes.
	Pending []string `json:"pending,omitempty"`
	Offline []string `json:"offline,omitempty"`
	// Failed has the refusals.
	Failed []NodeRefusal `json:"failed,omitempty"`
	// Own has the keys in which a node differs from the site because of its noded.yaml.
	Own []NodeKeys `json:"own,omitempty"`
}

// NodeRefusal is the Refusal of one node.
type NodeRefusal struct {
	Node string `json:"node"`
	Refusal
}

// NodeKeys has keys of one node.
type NodeKeys struct {
	Node string   `json:"node"`
	Keys []string `json:"keys"`
}

// Progress compares the nodes' reports with the values for their labels.
func (s Site) Progress(nodes []*v1.Node) (p Progress) {
	for _, n := range slices.SortedFunc(slices.Values(nodes), func(a, b *v1.Node) int { return cmp.Compare(a.Name, b.Name) }) {
		var report Report
		err := json.Unmarshal([]byte(cmp.Or(n.Annotations[ReportAnnotation], "{}")), &report)
		switch {
		case err == nil && report.Digest == s.Resolve(n.Labels).Values.Digest():
			for _, refusal := range report.Refusals {
				p.Failed = append(p.Failed, NodeRefusal{Node: n.Name, Refusal: refusal})
			}
			if len(report.OwnKeys) > 0 {
				p.Own = append(p.Own, NodeKeys{Node: n.Name, Keys: report.OwnKeys})
			}
		case kubenode.IsReady(n):
			p.Pending = append(p.Pending, n.Name)
		default:
			p.Offline = append(p.Offline, n.Name)
		}
	}
	return p
}

// maxListed limits the warnings of one code, and the names in one message.
const maxListed = 10

// Warnings returns a warning for each refusal, and notes about the other nodes.
func (p Progress) Warnings() (warnings []health.Warning) {
	for _, f := range p.Failed {
		warnings = append(warnings, f.Warning(f.Node))
	}
	for _, own := range p.Own {
		warnings = append(warnings, health.Newf(health.NodeSettingsOverridden, own.Node,
			"node %s has its own %s in noded.yaml, which wins over the site's value", own.Node, strings.Join(own.Keys, ", ")))
	}
	if len(p.Pending) > 0 {
		warnings = append(warnings, health.New(health.NodeSettingsPending, "", "the site's node settings are not yet in effect on "+countNodes(p.Pending)))
	}
	return health.Limit(warnings, maxListed)
}

// Conclude ends `controld config apply`. It prints the nodes that have yet to follow, and fails if one has refused.
func (p Progress) Conclude(out io.Writer) error {
	if len(p.Pending) > 0 {
		fmt.Fprintf(out, "The node settings are not yet in effect on %s. `controld status` shows the progress and any refusal.\n", countNodes(p.Pending))
	}
	if len(p.Offline) > 0 {
		fmt.Fprintf(out, "The node settings reach %s only after a return to Ready.\n", countNodes(p.Offline))
	}
	if len(p.Failed) == 0 {
		return nil
	}
	refusals := health.Messages(Progress{Failed: p.Failed}.Warnings())
	return errors.New(strings.Join(refusals, "\n") + "\nThe rest of the file is applied. Change these values, or give the nodes an override")
}

// countNodes returns the number of nodes with the first names, such as "2 nodes (a, b)".
func countNodes(names []string) string {
	if len(names) == 1 {
		return "1 node (" + names[0] + ")"
	}
	listed := strings.Join(names[:min(len(names), maxListed)], ", ")
	if len(names) > maxListed {
		listed += " and others"
	}
	return fmt.Sprintf("%d nodes (%s)", len(names), listed)
}
