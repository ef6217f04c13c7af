package peer

import (
	"context"
	"fmt"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/api/auth/credentials"
	"github.com/tripod-cluster/tripod/controllers/diskprovisioner"
	"github.com/tripod-cluster/tripod/features/replacement"
	"github.com/tripod-cluster/tripod/features/security/peer/revocation"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
	"github.com/tripod-cluster/tripod/raftfsm"
)

// cluster reads and changes the Kubernetes objects of a replacement, without a cache.
type cluster struct {
	client   kubernetes.Interface
	disks    diskprovisioner.Nodes
	restores Restores
}

// orNil turns the result of a Get into nil if the object does not exist.
func orNil[T any](object *T, err error) (*T, error) {
	if err != nil {
		return nil, ignoreNotFound(err)
	}
	return object, nil
}

func ignoreNotFound(err error) error {
	if apierrors.IsNotFound(err) {
		return nil
	}
	return err
}

func byUID(uid types.UID) metav1.DeleteOptions {
	return metav1.DeleteOptions{Preconditions: metav1.NewUIDPreconditions(string(uid))}
}

// newNode returns the Node of the new host, or nil.
func (c cluster) newNode(ctx context.Context, r replacement.Replacement) (*corev1.Node, error) {
	node, err := orNil(c.client.CoreV1().Nodes().Get(ctx, r.NewName, metav1.GetOptions{}))
	if node == nil || node.UID == r.Node.UID {
		return nil, err
	}
	return node, nil
}

func (p *pass) advanceHost(ctx context.Context) error {
	r := p.record.Replacement
	o, err := p.observeHost(ctx)
	if err != nil {
		return err
	}
	if r.IsRetired(o) {
		err := p.update(ctx, func(stored *replacement.Replacement) {
			stored.Progress.Retired, stored.Progress.PeerJoined = true, o.NewPeerVotes
			stored.Progress.NodeJoined = stored.Progress.NodeJoined || o.NewNodeIsReady
		})
		if err != nil {
			return err
		}
	}
	step := r.PlanHost(o)
	p.run(step, func() error { return p.changeHost(ctx, step.Action, o) })
	return nil
}

func (p *pass) observeHost(ctx context.Context) (o replacement.HostState, _ error) {
	r := p.record.Replacement
	if r.Peer != nil {
		o.OldPeerExists = slices.ContainsFunc(p.members(), func(m raftfsm.Member) bool { return m.ID.String() == r.Peer.ID })
		o.NewPeerVotes = slices.ContainsFunc(p.Raft.Members(), func(m raftfsm.Member) bool { return m.Name == r.NewName && m.ID.String() != r.Peer.ID && m.Voter })
		if o.OldPeerExists {
			o.SignOfLife = peerSignOfLife(p.Raft.Status(ctx), r.Peer.ID, 0)
		}
	}
	if r.Node == nil {
		return o, nil
	}
	o.NodeRevoked = r.Progress.NodeRevoked
	old, err := orNil(p.cluster.client.CoreV1().Nodes().Get(ctx, r.Node.Name, metav1.GetOptions{}))
	if err != nil {
		return o, err
	}
	if o.OldNodeExists = old != nil && old.UID == r.Node.UID; o.OldNodeExists && o.SignOfLife == "" {
		o.SignOfLife = nodeSignOfLife(old)
	}
	node, err := p.cluster.newNode(ctx, r)
	if node != nil {
		o.NewNodeUID, o.NewNodeRegistered, o.NewNodeIsReady = node.UID, node.Status.NodeInfo.KubeletVersion != "", kubenode.IsReady(node)
	}
	return o, err
}

func (p *pass) changeHost(ctx context.Context, action replacement.Action, o replacement.HostState) error {
	r := p.record.Replacement
	switch action {
	case replacement.RemovePeer:
		return p.RemovePeer(ctx, r.Peer.ID)
	case replacement.RevokeNode:
		if err := p.Ledger.Revoke(ctx, credentials.NodePrefix+r.Node.Name); err != nil {
			return err
		}
		return p.update(ctx, func(stored *replacement.Replacement) { stored.Progress.NodeRevoked = true })
	case replacement.DeleteNode:
		return revocation.DeleteNode(ctx, p.cluster.client, r.Node.Name, r.Node.UID)
	case replacement.PrepareNode:
		uid, err := p.cluster.prepareNode(ctx, r)
		if err != nil {
			return err
		}
		return p.update(ctx, func(stored *replacement.Replacement) { stored.Progress.NodeUID = uid })
	case replacement.DiscardNode:
		return ignoreNotFound(p.cluster.client.CoreV1().Nodes().Delete(ctx, r.NewName, byUID(r.Progress.NodeUID)))
	default:
		return fmt.Errorf("the action %d does not apply to a host", action)
	}
}

// prepareNode creates the new Node, or adds the labels and taints that an existing one lacks.
func (c cluster) prepareNode(ctx context.Context, r replacement.Replacement) (types.UID, error) {
	node, err := c.newNode(ctx, r)
	if err != nil {
		return "", err
	}
	exists := node != nil
	if !exists {
		node = &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: r.NewName}}
	}
	labels := map[string]string{}
	maps.Copy(labels, r.Node.Labels)
	// A label with the old name is usually a CSI driver's topology, and the driver refuses a node that has a wrong one.
	maps.DeleteFunc(labels, func(_, value string) bool { return value == r.Node.Name && value != r.NewName })
	maps.Copy(labels, node.Labels)
	node.Labels = labels
	for _, taint := range r.Node.Taints {
		if !slices.ContainsFunc(node.Spec.Taints, func(t corev1.Taint) bool { return t.MatchTaint(&taint) }) {
			node.Spec.Taints = append(node.Spec.Taints, taint)
		}
	}
	if exists {
		node, err = c.client.CoreV1().Nodes().Update(ctx, node, metav1.UpdateOptions{})
	} else {
		node, err = c.client.CoreV1().Nodes().Create(ctx, node, metav1.CreateOptions{})
	}
	if err != nil {
		return "", err
	}
	return node.UID, nil
}
