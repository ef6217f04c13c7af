package autoscaler

import (
	"encoding/json"
	"slices"
	"strconv"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/autoscaling"
	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/controllers/runtime/podindex"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

// host is a Node that the autoscaler manages, or that still has its record.
type host struct {
	node    *corev1.Node
	machine *machine.Machine              // the zero Machine if there is none
	pods    []*corev1.Pod                 // sorted by namespace and name
	rows    map[*corev1.Pod]*podtable.Row // of the pods that are partial

	isPeer, runsCeph, isWitness, hasDRADevices bool
}

// operatorHold says why the host must be left to the operator, or returns "".
func (h host) operatorHold(state autoscaling.State) string {
	request := h.machine.Status.Request
	byOperator := request != nil && request.Requester == machine.ByOperator
	switch {
	case machine.OffByOperator(h.node), byOperator && request.Action == machine.ActionOff && (request.Active() || request.KeepsOff()):
		return "an operator switched it off"
	case h.node.Spec.Unschedulable && !state.Cordoned:
		return "it is cordoned"
	}
	return ""
}

// hasRecord ignores upstream's taints, which another autoscaler may have set.
func hasRecord(node *corev1.Node) bool {
	return metav1.HasAnnotation(node.ObjectMeta, autoscaling.StateAnnotation) || autoscaling.Suspended(node)
}

// recordedState returns the state of a Node, or the best guess if its annotation is missing or damaged.
func recordedState(node *corev1.Node, now time.Time) autoscaling.State {
	state, ok := autoscaling.StateOf(node)
	if ok {
		return state
	}
	state = autoscaling.State{Format: autoscaling.StateFormat, Phase: autoscaling.On, Since: now.UTC()}
	if autoscaling.Suspended(node) {
		state.Phase, state.Reason, state.BootID = autoscaling.Off, "the Node has the taint "+autoscaling.SuspendedTaint, node.Status.NodeInfo.BootID
	}
	return state
}

// desiredNode returns a copy of the Node with the planned taints, cordon and record.
func (h *hostPlan) desiredNode(now time.Time) (*corev1.Node, error) {
	node := h.node.DeepCopy()
	setTaint := func(key string, effect corev1.TaintEffect, wanted bool) {
		if !wanted {
			node.Spec.Taints = slices.DeleteFunc(node.Spec.Taints, func(t corev1.Taint) bool { return t.Key == key })
		} else if !autoscaling.HasTaint(node, key) {
			node.Spec.Taints = append(node.Spec.Taints, corev1.Taint{Key: key, Effect: effect, Value: strconv.FormatInt(now.Unix(), 10)})
		}
	}
	setTaint(autoscaling.CandidateTaint, corev1.TaintEffectPreferNoSchedule, h.unneeded && h.state.Phase == autoscaling.On)
	setTaint(autoscaling.DrainingTaint, corev1.TaintEffectNoSchedule, h.state.Phase != autoscaling.On)
	setTaint(autoscaling.SuspendedTaint, corev1.TaintEffectNoSchedule, h.state.Phase.Suspended())
	if h.state.Cordoned != h.recorded.Cordoned {
		node.Spec.Unschedulable = h.state.Cordoned
	}
	if h.released {
		delete(node.Annotations, autoscaling.StateAnnotation)
		return node, nil
	}
	record, err := json.Marshal(h.state)
	metav1.SetMetaDataAnnotation(&node.ObjectMeta, autoscaling.StateAnnotation, string(record))
	return node, err
}

// setRows sets the host's pods without decoding them.
func (h *host) setRows(rows []*podtable.Row) {
	h.pods, h.rows = podindex.Partial(rows), make(map[*corev1.Pod]*podtable.Row, len(rows))
	for i, pod := range h.pods {
		h.rows[pod] = rows[i]
	}
}

// wholePod returns one of the host's pods with all of its fields.
func (h *host) wholePod(pod *corev1.Pod) *corev1.Pod {
	if row := h.rows[pod]; row != nil {
		return row.Pod()
	}
	return pod
}
