package power

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/autoscaling"
	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

const (
	controlPlaneLabel = "node-role.kubernetes.io/control-plane"
	// daemonPodAnnotation makes the autoscaler treat a pod like a DaemonSet pod.
	daemonPodAnnotation = "cluster-autoscaler.kubernetes.io/daemonset-pod"
)

// Peer is a member of the control plane.
type Peer struct {
	ID, Name string
	Address  netip.Addr
}

func (p Peer) runsOn(node *corev1.Node) bool {
	return kubenode.HasPeer(node, p.ID, p.Name, p.Address.String())
}

// IsPeer reports whether a node has the name, address or ID of a peer, or the control-plane role label.
func IsPeer(node *corev1.Node, peers []Peer) bool {
	_, labeled := node.Labels[controlPlaneLabel]
	return labeled || slices.ContainsFunc(peers, func(p Peer) bool { return p.runsOn(node) })
}

// PeerOn returns the name of the peer on a node's host, or "".
func (h *Hosts) PeerOn(node *corev1.Node) string {
	for _, p := range h.Peers() {
		if p.runsOn(node) {
			return p.Name
		}
	}
	return ""
}

// Check returns why a request must not be carried out, as far as that can be known without the BMC. node may be nil.
func (h *Hosts) Check(ctx context.Context, m *machine.Machine, node *corev1.Node, request *machine.Request) error {
	switch {
	case m.Spec.Method() == "":
		return errNoMethod
	case request.Action == machine.ActionOn:
		return nil
	case node == nil:
		return fmt.Errorf("there is no Node %s to check the host's identity against: join the host with `noded join`, or shut it down by hand", m.Name)
	case request.Hard && !m.Spec.HasBMC():
		return errors.New("the power of a host with Wake-on-LAN cannot be cut: leave out --hard")
	case request.Requester == machine.ByAutoscaler && !m.Spec.Autoscale:
		return errors.New("the Machine does not allow autoscaling")
	case request.Requester == machine.ByAutoscaler && !autoscaling.Suspended(node):
		return errors.New("the node is back in service")
	}
	if IsPeer(node, h.Peers()) {
		if request.Requester != machine.ByOperator {
			return fmt.Errorf("%s is a peer, and peers are never switched off automatically", node.Name)
		}
		if err := h.checkQuorum(ctx, node); err != nil {
			return err
		}
	}
	if err := h.checkCeph(ctx, node, request); err != nil || request.IgnorePods {
		return err
	}
	return h.checkNoWorkloads(ctx, node.Name, request.Requester)
}

// checkQuorum counts a peer that is about to be switched off as down.
func (h *Hosts) checkQuorum(ctx context.Context, node *corev1.Node) error {
	requests, err := h.shutdowns(ctx, false)
	if err != nil {
		return fmt.Errorf("check the quorum: %w", err)
	}
	leaving, unidentified := map[string]bool{}, 0
	requests = slices.DeleteFunc(requests, func(s shutdown) bool { return s.node.Name == node.Name })
	for _, s := range append(requests, shutdown{node: node}) {
		if name := h.PeerOn(s.node); name != "" {
			leaving[name] = true
		} else {
			unidentified++ // Only its role label marks the node as a peer, so it may be any of them.
		}
	}
	var voters []operation.Peer
	for name, up := range h.Voters(ctx) {
		voter := operation.Peer{Name: name, Voter: true, Problem: "is down or is being switched off"}
		switch {
		case !up || leaving[name]:
		case unidentified > 0:
			unidentified--
		default:
			voter.Problem = ""
		}
		voters = append(voters, voter)
	}
	if err := operation.MayStop(node.Name, operation.PowerOff, voters); err != nil {
		return fmt.Errorf("%w: bring the other peers up first (see `controld status`), or run `systemctl poweroff` on the host to stop the control plane anyway", err)
	}
	return nil
}

func (h *Hosts) checkNoWorkloads(ctx context.Context, node string, requester machine.Requester) error {
	pods, err := h.Kube.CoreV1().Pods("").List(ctx, metav1.ListOptions{FieldSelector: "spec.nodeName=" + node})
	if err != nil {
		return fmt.Errorf("list the pods of node %s: %w", node, err)
	}
	workloads := slices.DeleteFunc(pods.Items, func(pod corev1.Pod) bool {
		return !IsWorkload(&pod) || requester == machine.ByAutoscaler && pod.Annotations[daemonPodAnnotation] == "true"
	})
	if len(workloads) == 0 {
		return nil
	}
	names := workloads[0].Namespace + "/" + workloads[0].Name
	if len(workloads) > 1 {
		names += fmt.Sprintf(" and %d more", len(workloads)-1)
	}
	return fmt.Errorf("node %[1]s still has pods (%[2]s): run `kubectl drain %[1]s --ignore-daemonsets` first, or add --force", node, names)
}

// IsWorkload reports whether a pod is unfinished and is neither a DaemonSet pod nor a static pod.
func IsWorkload(pod *corev1.Pod) bool {
	_, static := pod.Annotations[corev1.MirrorPodAnnotationKey]
	owner := metav1.GetControllerOf(pod)
	return !static && (owner == nil || owner.Kind != "DaemonSet") && pod.Status.Phase != corev1.PodSucceeded && pod.Status.Phase != corev1.PodFailed
}
