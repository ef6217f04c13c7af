package simulation

import (
	"slices"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// Move is the placement of an evicted pod's replacement.
type Move struct {
	Pod *v1.Pod
	Placement
}

// BelongsToNode reports whether a pod is a DaemonSet pod or a static pod, neither of which moves to another node.
func BelongsToNode(pod *v1.Pod) bool {
	owner := metav1.GetControllerOfNoCopy(pod)
	return pod.Annotations[v1.MirrorPodAnnotationKey] != "" || owner != nil && owner.Kind == "DaemonSet"
}

// Cordon marks a node as unschedulable.
func (s *Simulation) Cordon(name string) {
	if node := s.Node(name); node != nil {
		cordoned := *node
		cordoned.Spec.Unschedulable = true
		cordoned.Spec.Taints = append(slices.Clip(node.Spec.Taints), v1.Taint{Key: v1.TaintNodeUnschedulable, Effect: v1.TaintEffectNoSchedule})
		s.SetNode(&cordoned)
	}
}

// Drain cordons a node, evicts all pods that do not belong to it, and places their replacements without preemption.
// It ignores PodDisruptionBudgets. Terminating pods are removed and get no Move.
func (s *Simulation) Drain(name string) []Move {
	s.Cordon(name)
	var moves []Move
	for _, pod := range slices.DeleteFunc(s.PodsOn(name), BelongsToNode) {
		s.RemovePod(pod)
		if pod.DeletionTimestamp == nil {
			moves = append(moves, Move{Pod: pod})
		}
	}
	isLost := func(uid types.UID) bool {
		return slices.ContainsFunc(moves, func(move Move) bool { return move.Pod.UID == uid && move.Node == "" })
	}
	// One placement can enable another, for example through pod affinity, so repeat while that helps.
	for progress := true; progress; {
		progress = false
		for i := range moves {
			if move := &moves[i]; move.Node == "" {
				move.Placement = s.recreate(move.Pod, isLost)
				progress = progress || move.Node != ""
			}
		}
	}
	return moves
}

func (s *Simulation) recreate(pod *v1.Pod, isLost func(types.UID) bool) Placement {
	if obstacle, found := s.NeverRecreated(pod); found {
		return obstacle
	}
	if obstacle, found := s.WaitsForPredecessor(pod, isLost); found {
		return obstacle
	}
	return s.PlaceReplacement(pod, Options{})
}
