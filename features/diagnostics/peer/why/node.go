package why

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/autoscaling"
	"github.com/tripod-cluster/tripod/api/fencing/fencednode"
	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/restore/restorestate"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

func isNodeKind(kind string) bool {
	return slices.Contains([]string{"node", "nodes", "no"}, strings.ToLower(kind))
}

// explainNode says why a host is on, off or fenced. All of that is stored, so any peer can answer.
func (e Explainer) explainNode(ctx context.Context, name string) (peer.Why, error) {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	client, err := e.API.Client()
	if err != nil {
		return peer.Why{}, err
	}
	node, err := client.CoreV1().Nodes().Get(ctx, name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return peer.Why{}, fmt.Errorf("there is no node %q: see `kubectl get nodes`", name)
	}
	if err != nil {
		return peer.Why{}, fmt.Errorf("read node %s: %w", name, err)
	}
	power := cmp.Or(e.Power.Explain(ctx, name), "The host has no Machine object, so Tripod does not control its power.")
	sentences := append(explainNodeObject(node), power, autoscaling.Explain(node), e.Fencing.Explain(node))
	return peer.Why{
		Kind: "node", Name: name, By: "peer " + e.Identity.Name, Waits: []peer.WhyWait{},
		Explanation: slices.DeleteFunc(sentences, func(s string) bool { return s == "" }),
	}, nil
}

// explainNodeObject describes a node's readiness, and what an operator has set on it.
func explainNodeObject(node *corev1.Node) []string {
	readiness := "has not reported its status yet"
	for _, c := range node.Status.Conditions {
		since := c.LastTransitionTime.UTC().Format(time.RFC3339)
		switch {
		case c.Type != corev1.NodeReady:
		case c.Status == corev1.ConditionTrue && machine.OffOnPurpose(node):
			readiness = "was shut down on purpose, so its Ready condition may be out of date"
		case c.Status == corev1.ConditionTrue:
			readiness = "is on, and has been Ready since " + since
		case c.Status == corev1.ConditionFalse:
			readiness = fmt.Sprintf("has been NotReady since %s, and reports %q", since, cmp.Or(c.Message, c.Reason))
		default:
			readiness = "does not respond, and has been NotReady since " + since
		}
	}
	sentences := []string{fmt.Sprintf("Node %s %s.", node.Name, readiness)}
	if ready := kubenode.ReadyCondition(node); ready.Reason == restorestate.DownReason {
		// A node can write its own conditions, so the message is quoted.
		sentences = append(sentences, fmt.Sprintf("Its Ready condition says: %q", ready.Message))
	}
	if node.Spec.Unschedulable {
		sentences = append(sentences, "It is cordoned, so no new pods are scheduled on it.")
	}
	if fencednode.OutOfServiceByOperator(node) {
		sentences = append(sentences, fmt.Sprintf("An operator has marked it as out of service. When the host is back, run `kubectl taint node %s %s-`.", node.Name, corev1.TaintNodeOutOfService))
	}
	return sentences
}
