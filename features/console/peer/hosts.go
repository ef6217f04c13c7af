package peer

import (
	"context"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/fencing/fencednode"
	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/console/consoleapi"
	"github.com/tripod-cluster/tripod/features/usage"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

// The states of a node whose noded is running.
const (
	stateReady    = "Ready"
	stateNotReady = "NotReady"
)

const (
	rackLabel = "topology.tripod.dev/rack"
	// maxLoadAge keeps the last load of a silent node from being shown as its current one.
	maxLoadAge = 10 * time.Minute
)

func (b *builder) addHosts(ctx context.Context) {
	hosts, problems := &consoleapi.Hosts{}, b.problemsByHost()
	for _, p := range b.state.Peers {
		row := withProblems(b.peerRow(p), problems[p.Name])
		if b.page.Static && row.Lag != nil {
			if samples := b.history.get(ctx, none{}).value.samples[p.Name]; len(samples) > 0 {
				row.ResidentBytes = samples[len(samples)-1].MemoryBytes
			}
		}
		hosts.Peers = append(hosts.Peers, row)
	}
	nodes := b.nodeSummaries.get(ctx, none{})
	b.known("the nodes", nodes.err)
	facts := b.nodeFacts(ctx)
	hosts.Nodes = slices.Grow(hosts.Nodes, len(nodes.value.sorted))
	for _, node := range nodes.value.sorted {
		hosts.Nodes = append(hosts.Nodes, withProblems(b.nodeRow(node, facts), problems[node.row.Name]))
	}
	hosts.Nodes, hosts.More = keepWorst(hosts.Nodes, maxNodes, func(h consoleapi.Host) consoleapi.Level { return h.Level })
	if b.Risks != nil && isCurrent(b.state) {
		// As in the status, a missing prediction is no gap: it is only advice, and takes a while in a large site.
		if risks := b.risks.get(ctx, none{}); risks.err == nil {
			checked := risks.checked.Add(-time.Duration(risks.value.AgeSeconds) * time.Second)
			hosts.Risks = &consoleapi.Risks{Checked: checked, Messages: slices.Clone(risks.value.Messages)}
		}
	}
	b.page.Hosts = hosts
}

func (b *builder) addHost(ctx context.Context) {
	name, host := b.query.Name, &consoleapi.HostDetail{}
	b.page.Host = host
	problems := b.problemsByHost()[name]
	if i := slices.IndexFunc(b.state.Peers, func(p peer.PeerStatus) bool { return p.Name == name }); i >= 0 {
		host.Peer = new(withProblems(b.peerRow(b.state.Peers[i]), problems))
	}
	for _, w := range b.state.Health {
		if w.Host == name && len(host.Warnings) < maxWarningsPerGroup {
			host.Warnings = append(host.Warnings, warningOf(w))
		}
	}
	nodes, err := b.nodes()
	b.known("the nodes", err)
	if i := slices.IndexFunc(nodes, func(n *corev1.Node) bool { return n.Name == name }); i >= 0 {
		host.Node = new(withProblems(b.nodeRow(summarizeNode(nodes[i]), b.nodeFacts(ctx)), problems))
		b.addNodeDetails(ctx, host, nodes[i])
	}
	if host.Peer == nil && host.Node == nil {
		return
	}
	if predicted := b.prediction.get(ctx, name); b.knownByNow("what stops if the host fails", predicted.err) && len(predicted.value.Hosts) > 0 {
		host.IfItFails = predictionOf(predicted.value.Hosts[0], predicted.checked)
	}
}

func (b *builder) addNodeDetails(ctx context.Context, host *consoleapi.HostDetail, node *corev1.Node) {
	host.MilliCPU, host.MemoryBytes = node.Status.Capacity.Cpu().MilliValue(), node.Status.Capacity.Memory().Value()
	if history := b.load.get(ctx, node.Name); b.knownByNow("the node's history", history.err) {
		for _, load := range history.value {
			host.History = append(host.History, consoleapi.Load(load))
		}
	}
	if pods, err := b.podsOnNode(node.Name); b.known("the pods", err) {
		host.Pods, host.More = b.podRows(pods)
	}
}

func (b *builder) problemsByHost() map[string][]health.Warning {
	problems, byHost := health.Problems(b.state.Health), map[string][]health.Warning{}
	health.Sort(problems)
	for _, w := range problems {
		byHost[w.Host] = append(byHost[w.Host], w)
	}
	return byHost
}

func (b *builder) peerRow(p peer.PeerStatus) consoleapi.Host {
	row := consoleapi.Host{Name: p.Name, Address: p.Address, Version: p.Version, State: "Follower", Level: consoleapi.LevelOK}
	row.DiskFree = p.DiskFree
	if row.DiskFree > 1<<30 { // Otherwise every write to the disk would change the page.
		row.DiskFree &^= 1<<26 - 1
	}
	switch {
	case p.Busy:
		row.State, row.Level = "Slow", consoleapi.LevelWarning
		return row
	case !p.Reachable:
		row.State, row.Level = "Unreachable", consoleapi.LevelCritical
		return row
	case p.Leader:
		row.State = "Leader"
	case b.state.Leader == "":
		row.State, row.Level = "No leader", consoleapi.LevelCritical
	case !p.Voter:
		row.State, row.Level = "Non-voter", consoleapi.LevelInfo
	}
	row.Lag = &p.Lag
	return row
}

// nodeFacts has what a Node object does not say, by node name. podCounts is nil if the pods are unknown.
type nodeFacts struct {
	podCounts   map[string]int
	loads       map[string]usage.Load
	unconfirmed map[string]bool
}

func (b *builder) nodeFacts(ctx context.Context) nodeFacts {
	facts := nodeFacts{podCounts: b.summaryOfPods(ctx).countByNode, loads: b.latestUsage(ctx).Nodes, unconfirmed: map[string]bool{}}
	for _, n := range b.state.Nodes {
		if n.Unreachable != "" && n.Ready != string(corev1.ConditionTrue) {
			facts.unconfirmed[n.Name] = true
		}
	}
	return facts
}

func (b *builder) latestUsage(ctx context.Context) usage.Snapshot {
	if b.Usage == nil {
		return usage.Snapshot{}
	}
	latest := b.usage.get(ctx, none{})
	b.known("the load and the fill levels", latest.err)
	return latest.value
}

func (b *builder) nodeRow(node *nodeSummary, facts nodeFacts) consoleapi.Host {
	row := node.row
	if row.Level == consoleapi.LevelOK && (!isCurrent(b.state) || facts.unconfirmed[row.Name]) {
		row.State, row.Level = "Last seen Ready", consoleapi.LevelInfo
	}
	running := row.State == stateReady || row.State == stateNotReady
	if load, ok := facts.loads[row.Name]; ok && running && b.page.Time.Sub(load.Time) < maxLoadAge {
		row.CPU = &consoleapi.Usage{Used: load.MilliCPU, Total: node.milliCPU}
		row.Memory = &consoleapi.Usage{Used: load.MemoryBytes, Total: node.memoryBytes}
	}
	if facts.podCounts != nil {
		row.Pods = &consoleapi.Usage{Used: int64(facts.podCounts[row.Name]), Total: node.maxPods}
	}
	return row
}

func nodeState(node *corev1.Node) (string, consoleapi.Level) {
	ready := kubenode.ReadyCondition(node).Status
	switch {
	case ready != corev1.ConditionTrue && machine.OffOnPurpose(node):
		return "Switched off", consoleapi.LevelInfo
	case fencednode.Tainted(node):
		return "Fenced", consoleapi.LevelCritical
	case ready == corev1.ConditionTrue:
		return stateReady, consoleapi.LevelOK
	case ready == corev1.ConditionFalse:
		return stateNotReady, consoleapi.LevelCritical
	}
	return "Lost", consoleapi.LevelCritical
}

// withProblems adds the codes of a host's sorted problems.
func withProblems(row consoleapi.Host, problems []health.Warning) consoleapi.Host {
	if len(problems) == 0 {
		return row
	}
	var codes []string
	for _, w := range problems {
		codes = append(codes, string(w.Code))
	}
	row.Problems, row.ProblemLevel = strings.Join(slices.Compact(codes), ", "), levelOf(problems[0].Severity)
	return row
}
