package report

import (
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/fencing/fencednode"
	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

// level is a host's health, and the CSS class that shows it.
type level string

const (
	levelOK       level = "ok"
	levelInfo     level = "info"
	levelWarning  level = "warning"
	levelCritical level = "critical"
)

// The states of a node whose noded is running.
const (
	stateReady    = "Ready"
	stateNotReady = "NotReady"
)

// hostRow is a peer or a node. An omitted number is unknown.
type hostRow struct {
	Name     string `json:"name"`
	Address  string `json:"address"`
	State    string `json:"state"`
	Level    level  `json:"level"`
	Problems string `json:"problems,omitempty"`
	// ProblemLevel rates the worst of the Problems, as Level rates the State.
	ProblemLevel level `json:"problemLevel,omitempty"`

	// These fields are set for peers.
	Version       string  `json:"version,omitempty"`
	Lag           *uint64 `json:"lag,omitempty"`
	DiskFree      int64   `json:"diskFree,omitempty"`
	ResidentBytes int64   `json:"residentBytes,omitempty"`

	// These fields are set for nodes.
	Cordoned bool   `json:"cordoned,omitempty"`
	CPU      *usage `json:"cpu,omitempty"`    // millicores
	Memory   *usage `json:"memory,omitempty"` // bytes
	Pods     *usage `json:"pods,omitempty"`
}

type usage struct {
	Used  int64 `json:"used"`
	Total int64 `json:"total"`
}

func peerRow(p peer.PeerStatus, in Input) hostRow {
	row := hostRow{Name: p.Name, Address: p.Address, Version: p.Version, DiskFree: p.DiskFree, State: "Follower", Level: levelOK}
	switch {
	case p.Busy:
		row.State, row.Level = "Slow", levelWarning
		return row
	case !p.Reachable:
		row.State, row.Level = "Unreachable", levelCritical
		return row
	case p.Leader:
		row.State = "Leader"
	case in.Status.Leader == "":
		row.State, row.Level = "No leader", levelCritical
	case !p.Voter:
		row.State, row.Level = "Non-voter", levelInfo
	}
	row.Lag = &p.Lag
	if samples := in.Histories[p.Name].Samples; len(samples) > 0 {
		row.ResidentBytes = samples[len(samples)-1].MemoryBytes
	}
	return row
}

func nodeRow(node *corev1.Node, in Input) hostRow {
	row := hostRow{Name: node.Name, Cordoned: node.Spec.Unschedulable}
	if row.State, row.Level = nodeState(node); row.Level == levelOK && (!in.Status.Ready || isUnconfirmed(node, in.Status)) {
		row.State, row.Level = "Last seen Ready", levelInfo
	}
	for _, address := range node.Status.Addresses {
		if address.Type == corev1.NodeInternalIP && row.Address == "" {
			row.Address = address.Address
		}
	}
	capacity := node.Status.Capacity
	if used, ok := in.Usage[node.Name]; ok {
		row.CPU = &usage{used.Cpu().MilliValue(), capacity.Cpu().MilliValue()}
		row.Memory = &usage{used.Memory().Value(), capacity.Memory().Value()}
	}
	if in.PodCounts != nil {
		row.Pods = &usage{int64(in.PodCounts[node.Name]), capacity.Pods().Value()}
	}
	return row
}

func isUnconfirmed(node *corev1.Node, s peer.Status) bool {
	return slices.ContainsFunc(s.Nodes, func(n peer.NodeStatus) bool {
		return n.Unreachable != "" && n.Name == node.Name && n.Ready != string(corev1.ConditionTrue)
	})
}

func nodeState(node *corev1.Node) (string, level) {
	ready := kubenode.ReadyCondition(node).Status
	switch {
	case ready != corev1.ConditionTrue && machine.OffOnPurpose(node):
		return "Switched off", levelInfo
	case fencednode.Tainted(node):
		return "Fenced", levelCritical
	case ready == corev1.ConditionTrue:
		return stateReady, levelOK
	case ready == corev1.ConditionFalse:
		return stateNotReady, levelCritical
	}
	return "Lost", levelCritical
}

// withWarnings adds the codes of a host's sorted warnings.
func (r hostRow) withWarnings(warnings []health.Warning) hostRow {
	var codes []string
	for _, w := range warnings {
		codes = append(codes, string(w.Code))
	}
	if r.Problems = strings.Join(slices.Compact(codes), ", "); r.Problems != "" {
		r.ProblemLevel = levelWarning
		if warnings[0].Severity == health.SeverityCritical {
			r.ProblemLevel = levelCritical
		}
	}
	return r
}
