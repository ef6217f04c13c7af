// Package simulation runs the scheduler's engine and profiles on a private copy of the cluster.
//
// Changes are cumulative, can be reverted to a checkpoint, and never reach the API or the running scheduler. Scheduler
// extenders are not called. The autoscaler, `controld whatif` and upgrades all decide with this package.
package simulation

import (
	"cmp"
	"errors"
	"math"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	v1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/internal/kube/podtable"
	"github.com/tripod-cluster/tripod/scheduling/cluster"
	"github.com/tripod-cluster/tripod/scheduling/engine"
	"github.com/tripod-cluster/tripod/scheduling/plugin"
	"github.com/tripod-cluster/tripod/scheduling/profile"
)

// ErrNotReady means that a new leader's scheduler cannot supply a State yet. The caller may try again.
var ErrNotReady = errors.New("the scheduler has not loaded the cluster's state yet: try again in a few seconds")

// State is the starting point of a simulation, which modifies none of it. Only Objects is required.
type State struct {
	Namespaces []*v1.Namespace
	Nodes      []*v1.Node
	// Rows are the pods. They count if they are bound or nominated to a node and have not finished.
	Rows []*podtable.Row
	// Pods are further pods, which New adds to Rows.
	Pods []*v1.Pod
	// KeepWholePods is needed if Profiles may have other plugins than the built-in ones.
	KeepWholePods bool
	DaemonSets    []*appsv1.DaemonSet
	Budgets       []engine.Budget
	// Objects supplies volumes, devices and selectors. Its Held method is not called.
	Objects plugin.Objects
	// Held is what the scheduler has reserved for pods that it is still binding.
	Held *plugin.Assumed
	// Profiles defaults to profile.Default.
	Profiles *profile.Config
	// ControllerOf returns a pod's ReplicaSet, StatefulSet, ReplicationController or Job, or nil.
	ControllerOf func(*v1.Pod) metav1.Object
	// Services and DisruptionBudgets are for callers that evaluate the result.
	Services          []*v1.Service
	DisruptionBudgets []*policyv1.PodDisruptionBudget
}

// Simulation is a cluster that can be changed without side effects. It is not safe for concurrent use. Callers must not
// modify the objects that they pass to it or get from it.
type Simulation struct {
	cluster          *cluster.Cluster
	engine           *engine.Engine
	objects          *objectOverlay
	profiles         *profile.Config
	initial          State
	podsByController map[types.UID][]*podtable.Row // It is built on first use.
	lowestPriority   int32
	undo             []func()
	podSecurity      PodSecurityCheck
}

// New creates a simulation. It takes time and memory in proportion to the number of pods.
func New(state State) *Simulation {
	state.Rows = append(slices.Clip(state.Rows), podtable.FromPods(state.Pods)...)
	s := &Simulation{
		cluster: cluster.New(), objects: newObjectOverlay(state.Objects, state.Held), profiles: state.Profiles,
		initial: state, lowestPriority: math.MaxInt32,
	}
	if s.profiles == nil {
		s.profiles = profile.Default()
	}
	s.engine = engine.New(s.cluster, s.objects)
	s.engine.SetBudgets(state.Budgets)
	for _, namespace := range state.Namespaces {
		s.cluster.SetNamespace(namespace.Name, namespace.Labels)
	}
	for _, node := range state.Nodes {
		s.cluster.SetNode(node)
	}
	for _, pod := range state.Rows {
		switch nominated := pod.Template.Status.NominatedNodeName; {
		case pod.Terminal():
		case pod.NodeName != "" && state.KeepWholePods:
			s.count(cluster.NewPod(pod.Pod()))
		case pod.NodeName != "":
			s.count(s.cluster.PodOfRow(pod))
		case nominated != "" && pod.DeletionTimestamp == nil:
			s.cluster.Nominate(cluster.NewPod(pod.Pod()), nominated)
		}
	}
	return s
}

func (s *Simulation) count(pod *cluster.Pod) {
	s.lowestPriority = min(s.lowestPriority, pod.Priority)
	s.cluster.SetPod(pod)
}

// Checkpoint identifies an earlier state of a simulation.
type Checkpoint int

// Checkpoint marks the current state for Revert.
func (s *Simulation) Checkpoint() Checkpoint { return Checkpoint(len(s.undo)) }

// Revert undoes all changes since the checkpoint, and invalidates later checkpoints.
func (s *Simulation) Revert(to Checkpoint) {
	for _, undo := range slices.Backward(s.undo[to:]) {
		undo()
	}
	s.undo = slices.Delete(s.undo, int(to), len(s.undo))
}

func (s *Simulation) onRevert(undo func()) { s.undo = append(s.undo, undo) }

// Initial returns the state from which the simulation started.
func (s *Simulation) Initial() State { return s.initial }

// ControllerOf returns a pod's ReplicaSet, StatefulSet, ReplicationController or Job, or nil.
func (s *Simulation) ControllerOf(pod *v1.Pod) metav1.Object {
	if s.initial.ControllerOf == nil {
		return nil
	}
	return s.initial.ControllerOf(pod)
}

// Objects returns the volumes, devices and other objects as the simulation sees them.
func (s *Simulation) Objects() plugin.Objects { return s.objects }

// Nodes returns all nodes, sorted by name.
func (s *Simulation) Nodes() []*v1.Node {
	nodes := make([]*v1.Node, len(s.cluster.Nodes()))
	for i, node := range s.cluster.Nodes() {
		nodes[i] = node.Node
	}
	return nodes
}

// Node returns the named node, or nil.
func (s *Simulation) Node(name string) *v1.Node {
	if node := s.cluster.Get(name); node != nil {
		return node.Node
	}
	return nil
}

// PodsOn returns the pods on a node, highest priority first. Pods of equal priority are sorted by name, with shorter
// names first, so that the pods of a StatefulSet are in the order of their ordinals.
func (s *Simulation) PodsOn(name string) []*v1.Pod { return s.PodsBelow(name, math.MaxInt64) }

// PodsBelow is like PodsOn, but decodes only the pods whose priority is below the limit.
func (s *Simulation) PodsBelow(name string, limit int64) []*v1.Pod {
	node := s.cluster.Get(name)
	if node == nil {
		return nil
	}
	var pods []*v1.Pod
	for pod := range node.PodsBelow(limit) {
		pods = append(pods, pod.Whole())
	}
	slices.SortFunc(pods, func(a, b *v1.Pod) int {
		return cmp.Or(cmp.Compare(priority(b), priority(a)), cmp.Compare(a.Namespace, b.Namespace), compareOrdinals(a, b))
	})
	return pods
}

// PartialPodsOn returns the pods on a node in no order. They may have only the fields of a podtable.Row.
func (s *Simulation) PartialPodsOn(name string) (pods []*v1.Pod) {
	node := s.cluster.Get(name)
	if node == nil {
		return nil
	}
	for pod := range node.PodsBelow(math.MaxInt64) {
		if row, ok := pod.Meta().(*podtable.Row); ok {
			pods = append(pods, row.Partial())
		} else {
			pods = append(pods, pod.Pod)
		}
	}
	return pods
}

func priority(pod *v1.Pod) int32 {
	if pod.Spec.Priority == nil {
		return 0
	}
	return *pod.Spec.Priority
}

// SetNode adds or replaces a node. Its pods stay.
func (s *Simulation) SetNode(node *v1.Node) {
	if previous := s.Node(node.Name); previous != nil {
		s.onRevert(func() { s.cluster.SetNode(previous) })
	} else {
		s.onRevert(func() { s.cluster.RemoveNode(node.Name) })
	}
	s.cluster.SetNode(node)
}

// AddPod adds or updates a pod on the node that it names, whether or not it fits.
func (s *Simulation) AddPod(pod *v1.Pod) {
	s.uncount(pod)
	s.count(cluster.NewPod(pod))
	s.onRevert(func() { s.cluster.RemovePod(pod.UID) })
}

// RemovePod deletes a pod and releases its devices.
func (s *Simulation) RemovePod(pod *v1.Pod) {
	s.uncount(pod)
	s.releaseDevices(pod)
}

// uncount frees the room that a pod takes or is nominated for.
func (s *Simulation) uncount(pod *v1.Pod) {
	if previous, _ := s.cluster.Lookup(pod.UID); previous != nil {
		s.cluster.RemovePod(pod.UID)
		s.onRevert(func() { s.cluster.SetPod(previous) })
	}
	if node := s.cluster.NominatedOn(pod.UID); node != "" {
		nominated := cluster.NewPod(pod)
		s.cluster.Nominate(nominated, "")
		s.onRevert(func() { s.cluster.Nominate(nominated, node) })
	}
}
