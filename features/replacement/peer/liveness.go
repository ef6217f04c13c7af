package peer

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/autoscaling"
	"github.com/tripod-cluster/tripod/api/fencing/fencednode"
	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/internal/host/hostport"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
	"github.com/tripod-cluster/tripod/raftfsm"
)

const probeTimeout = 2 * time.Second

var errNotLost = errors.New("only a lost host can be replaced")

func notLostError(name, signOfLife string) error {
	return fmt.Errorf("%w: %s may be running, because %s: if it has just failed or was switched off, try again in a minute", errNotLost, name, signOfLife)
}

// checkLost returns an error if a host shows any sign of life. member and node may be nil.
func (m *Manager) checkLost(ctx context.Context, name string, member *raftfsm.Member, node *corev1.Node) error {
	if member != nil {
		config, _ := m.CurrentConfig()
		if sign := peerSignOfLife(m.Raft.Status(ctx), member.ID.String(), time.Duration(config.NodeMonitorGracePeriod)); sign != "" {
			return notLostError(name, sign)
		}
	}
	if node == nil {
		return nil
	}
	if sign := nodeSignOfLife(node); sign != "" {
		return notLostError(name, sign)
	}
	if autoscaling.Suspended(node) {
		return fmt.Errorf("%w: the autoscaler has switched %s off: try `controld node power on %[2]s`, and delete the Node if that fails", errNotLost, name)
	}
	if host := hostclient.ForNode(node); host.Address != "" { // The kernel of a host that hangs still accepts connections.
		address := hostport.Join(host.Address, host.Port)
		if connection, err := (&net.Dialer{Timeout: probeTimeout}).DialContext(ctx, "tcp", address); err == nil {
			_ = connection.Close() // Nothing was sent.
			return notLostError(name, address+" accepts connections")
		}
	}
	return ctx.Err()
}

// peerSignOfLife returns "" if a peer does not answer, and the leader has not heard from it for the given time.
func peerSignOfLife(status raftfsm.Status, id string, silence time.Duration) string {
	switch p := find(status.Peers, func(p raftfsm.PeerStatus) bool { return p.Member.ID.String() == id }); {
	case p == nil:
		return ""
	case p.Reachable || p.Busy:
		return "its controld answers"
	case !status.IsLeader:
		return "no leader can say how long it has been silent"
	case time.Since(p.LastContact) < silence:
		return fmt.Sprintf("the leader has missed it for only %v", time.Since(p.LastContact).Round(time.Second))
	}
	return ""
}

// nodeSignOfLife relies on the node lifecycle controller, which counts the heartbeats that reach any peer.
func nodeSignOfLife(node *corev1.Node) string {
	if status := kubenode.ReadyCondition(node).Status; status == corev1.ConditionTrue || status == corev1.ConditionFalse && !machine.OffByOperator(node) {
		return "its node does not count as unreachable"
	}
	return ""
}

// isKnownToBeOff reports whether an operator has switched a node off, or has stated that it is off. Fencing is no proof,
// because a fenced host keeps running the pods that have local volumes.
func isKnownToBeOff(node *corev1.Node) bool {
	return fencednode.OutOfServiceByOperator(node) || machine.OffByOperator(node)
}
