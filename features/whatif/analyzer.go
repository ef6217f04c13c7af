// Package whatif predicts what the loss of one host does to pods, workloads, Services and the quorum.
//
// Package simulation decides where a pod fits. This package adds what the controllers and fencing would do first:
// whether a pod is replaced at all, and when. It does no I/O.
package whatif

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/autoscaling"
	"github.com/tripod-cluster/tripod/features/whatif/report"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
	"github.com/tripod-cluster/tripod/scheduling/simulation"
)

// Peer is a member of the control plane.
type Peer struct {
	ID, Name, Address string
	Voter             bool
	// Up is true if the peer can take part in a quorum now.
	Up bool
}

// Fencing is the state of fencing. The zero value means that it is disabled.
type Fencing struct {
	Enabled bool
	// Paused means that no node is fenced until a power-off of the site has ended.
	Paused bool
	// LeaseSeconds is the configured lease time. Zero means the shortest.
	LeaseSeconds int
	// Fenceable reports whether a node would be fenced if it failed now. It is required if Enabled is set.
	Fenceable func(node string) bool
	// Witnesses has the witnesses of every node with an armed lease.
	Witnesses map[string][]string
	// Exempt has the UIDs of the pods whose exemption a node has recorded in its lease.
	Exempt map[string]bool
}

// Cluster is the input of an Analyzer.
type Cluster struct {
	Simulation *simulation.Simulation
	Peers      []Peer
	Fencing    Fencing
	// NodeGracePeriod is the silence after which a node is marked as unreachable.
	NodeGracePeriod time.Duration
}

// host is a node, a peer or both.
type host struct {
	name string
	node *v1.Node
	peer *Peer
}

// Analyzer answers for one host at a time, always from the same initial state. It is not safe for concurrent use.
type Analyzer struct {
	cluster        Cluster
	sim            *simulation.Simulation
	hosts          map[string]host
	groups         *groupIndex
	startable      []*v1.Node
	soleAnnouncers map[string][]loadBalancerAddress
}

// NewAnalyzer takes ownership of the cluster's simulation.
func NewAnalyzer(cluster Cluster) *Analyzer {
	a := &Analyzer{cluster: cluster, sim: cluster.Simulation, hosts: map[string]host{}, groups: newGroupIndex(cluster.Simulation)}
	nodes := a.sim.Nodes()
	a.soleAnnouncers = findSoleAnnouncers(nodes, a.sim.Initial().Services)
	for _, node := range nodes {
		a.hosts[node.Name] = host{name: node.Name, node: node}
		if autoscaling.Startable(node) {
			a.startable = append(a.startable, node)
		}
	}
	for _, peer := range cluster.Peers {
		name := peer.Name
		if i := slices.IndexFunc(nodes, func(node *v1.Node) bool { return hasAddress(node, peer.Address) }); i >= 0 && a.sim.Node(name) == nil {
			name = nodes[i].Name
		}
		if i := slices.IndexFunc(nodes, func(node *v1.Node) bool { return peer.ID != "" && node.Labels[kubenode.PeerLabel] == peer.ID }); i >= 0 {
			name = nodes[i].Name
		}
		a.hosts[name] = host{name: name, node: a.sim.Node(name), peer: &peer}
	}
	return a
}

func hasAddress(node *v1.Node, address string) bool {
	return slices.ContainsFunc(node.Status.Addresses, func(a v1.NodeAddress) bool { return a.Address == address })
}

// Hosts returns the sorted names of all nodes, and of the peers that are not nodes.
func (a *Analyzer) Hosts() []string { return slices.Sorted(maps.Keys(a.hosts)) }

// FencingEnabled reports whether the answers assume that fencing is enabled.
func (a *Analyzer) FencingEnabled() bool { return a.cluster.Fencing.Enabled }

// Question selects a host and a scenario.
type Question struct {
	// Host is the name of a node or a peer.
	Host     string
	Scenario report.Scenario
	// Alternatives is the maximum number of other nodes to list for each pod.
	Alternatives int
}

// Analyze answers a question. It fails if the host is unknown or ctx ends.
func (a *Analyzer) Analyze(ctx context.Context, question Question) (report.Host, error) {
	lost, err := a.findHost(question.Host)
	if err != nil {
		return report.Host{}, err
	}
	answer := report.Host{Name: lost.name, IsNode: lost.node != nil, IsPeer: lost.peer != nil, Quorum: a.quorumWithout(lost), Pods: []report.Pod{}}
	defer a.sim.Revert(a.sim.Checkpoint())
	var pods []*displacedPod
	switch {
	case lost.node == nil:
	case question.Scenario == report.Drain:
		pods = a.drainNode(lost.node)
	default:
		answer.NotFencedBecause = a.fencingObstacle(lost.name, answer.Quorum)
		answer.Fenced = answer.NotFencedBecause == ""
		pods = a.failNode(lost.node, answer)
	}
	r := rescheduler{sim: a.sim, startable: a.startable, alternatives: question.Alternatives, pods: pods}
	if err := r.run(ctx); err != nil {
		return report.Host{}, err
	}
	if question.Scenario == report.Drain {
		answer.BlockingBudgets = blockingBudgets(a.sim.Initial().DisruptionBudgets, r.pods)
	}
	if !answer.Quorum.Survives {
		for _, pod := range a.podsWithExpiredLease(lost.name) {
			r.displace(pod).stop(reasonLeaseExpires, "node "+pod.Spec.NodeName+" would lose both the control plane and its witnesses, so fencing would freeze the pod")
		}
	}
	for _, pod := range r.pods {
		answer.Pods = append(answer.Pods, pod.result)
	}
	answer.Workloads, answer.Services = a.groups.impacts(r.pods)
	answer.Services = a.withLostAddresses(lost.name, answer.Services)
	return answer, nil
}

func (a *Analyzer) findHost(name string) (host, error) {
	if found, ok := a.hosts[name]; ok {
		return found, nil
	}
	for _, found := range a.hosts {
		if found.peer != nil && found.peer.Name == name {
			return found, nil
		}
	}
	return host{}, fmt.Errorf("the cluster has no node or peer named %q: `controld status` lists them", name)
}

func (a *Analyzer) quorumWithout(lost host) report.Quorum {
	var quorum report.Quorum
	for _, peer := range a.cluster.Peers {
		if !peer.Voter {
			continue
		}
		quorum.Voters++
		if peer.Up && (lost.peer == nil || *lost.peer != peer) {
			quorum.Remaining++
		}
	}
	quorum.Required = quorum.Voters/2 + 1
	quorum.Survives = quorum.Remaining >= quorum.Required
	return quorum
}
