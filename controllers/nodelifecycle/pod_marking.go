package nodelifecycle

import (
	"context"
	"errors"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"

	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

const (
	// Each marked pod changes an EndpointSlice that every node receives. The burst covers two full nodes.
	marksPerSecond = 50
	markBurst      = 250
	markRetry      = time.Second
)

// markingPass is the progress of marking each pod of one node once. Only the worker that reconciles the node uses it.
type markingPass struct {
	status     corev1.ConditionStatus // of the node's Ready condition
	transition int64                  // in Unix seconds, as the API stores it
	marked     sets.Set[types.UID]
	finishedAt time.Time
}

// markPods makes the pods of a node that is not ready not ready, once per transition of the node. A running node may
// report them as ready again, and that report stands. A positive duration asks for another call.
func (c *controller) markPods(ctx context.Context, n *corev1.Node) (time.Duration, error) {
	ready := condition(n.Status.Conditions, corev1.NodeReady)
	if ready == nil {
		return 0, nil
	}
	pass := c.pulse.markingPass(n.Name)
	if pass.status != ready.Status || pass.transition != ready.LastTransitionTime.Unix() {
		*pass = markingPass{status: ready.Status, transition: ready.LastTransitionTime.Unix(), marked: sets.New[types.UID]()}
	}
	// A node's last write can arrive after the pass, so the pass is repeated for a node that stays lost.
	repeat := !pass.finishedAt.IsZero()
	if repeat && (ready.Status == corev1.ConditionFalse || c.clock.Since(pass.finishedAt) < c.grace) {
		return 0, nil
	}
	var pods []*podtable.Row
	for _, pod := range c.pods.OnNode(n.Name) {
		if pod.Ready() && !pass.marked.Has(pod.UID) && !reportedReadySince(pod, ready) {
			pods = append(pods, pod)
		}
	}
	if len(pods) > 0 && (repeat || markedLost(n)) {
		// No node would learn of the marks before it returns, and it would then find every Service empty.
		if c.detector.isolated(ctx) {
			return c.grace / 8, nil
		}
		if left := c.detector.timeLeft(ctx, n, c.grace); left > 0 {
			return left, nil
		}
	}
	allowed := 0
	for allowed < len(pods) && c.markLimit.AllowN(c.clock.Now(), 1) {
		allowed++
	}
	errs := make([]error, allowed)
	runtime.Parallel(allowed, 16, func(i int) { errs[i] = c.markPod(ctx, pods[i].Partial()) })
	for i, err := range errs {
		if err == nil {
			pass.marked.Insert(pods[i].UID)
		}
	}
	if err := errors.Join(errs...); err != nil || allowed < len(pods) {
		return markRetry, err
	}
	pass.finishedAt = c.clock.Now()
	clear(pass.marked)
	return 0, nil
}

// reportedReadySince reports whether the node has made the pod ready after it reported itself as not ready. A new leader
// must not mark such a pod again. Both times come from the node's clock.
func reportedReadySince(pod *podtable.Row, nodeReady *corev1.NodeCondition) bool {
	since := nodeReady.LastTransitionTime
	return nodeReady.Status == corev1.ConditionFalse && !since.IsZero() && pod.ReadyTransitionTime.After(since.Time)
}

func (c *controller) markPod(ctx context.Context, pod *corev1.Pod) error {
	now := metav1.NewTime(c.clock.Now())
	there, err := runtime.SetPodCondition(ctx, c.client, pod, corev1.PodCondition{
		Type: corev1.PodReady, Status: corev1.ConditionFalse, LastTransitionTime: now,
	})
	if err != nil || !there {
		return err // another pod of the name has a key of its own
	}
	c.events.Event(pod, corev1.EventTypeWarning, "NodeNotReady", "Node is not ready")
	return nil
}
