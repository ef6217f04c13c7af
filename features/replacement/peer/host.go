package peer

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/api/auth/noderevocation"
	"github.com/tripod-cluster/tripod/controllers/diskprovisioner"
	"github.com/tripod-cluster/tripod/features/replacement"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
	"github.com/tripod-cluster/tripod/raftfsm"
)

// clockMargin lets a leader whose clock is behind issue the new host's certificate. The lost host has been silent for longer.
const clockMargin = 20 * time.Second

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
	var revocation noderevocation.Revocation
	if _, err := p.Records.Get(noderevocation.Prefix+r.Node.Name, &revocation); err != nil {
		return o, err
	}
	o.NodeRevoked = !revocation.IssuedBefore.Before(r.Started.Add(-clockMargin))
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

// revocationTime returns the time before which the lost node has got its certificates. It may have returned and renewed
// one since the start. Once its Node is gone, a later certificate may be the new host's.
func revocationTime(started, now time.Time, o replacement.HostState) time.Time {
	if o.OldNodeExists && now.After(started) {
		return now.Add(-clockMargin)
	}
	return started.Add(-clockMargin)
}

func (p *pass) changeHost(ctx context.Context, action replacement.Action, o replacement.HostState) error {
	r := p.record.Replacement
	switch action {
	case replacement.RemovePeer:
		return p.RemovePeer(ctx, r.Peer.ID)
	case replacement.RevokeNode:
		revocation := noderevocation.Revocation{Format: noderevocation.Format, IssuedBefore: revocationTime(r.Started, time.Now(), o)}
		return p.Records.Write(ctx, map[string]any{noderevocation.Prefix + r.Node.Name: revocation})
	case replacement.DeleteNode:
		return p.cluster.deleteNode(ctx, *r.Node)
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

// deleteNode also deletes the pods. The pod garbage collector would not, because a Node of that name exists again at once.
func (c cluster) deleteNode(ctx context.Context, node replacement.Node) error {
	pods, err := c.client.CoreV1().Pods("").List(ctx, metav1.ListOptions{FieldSelector: "spec.nodeName=" + node.Name})
	if err != nil {
		return err
	}
	for _, pod := range pods.Items {
		options := byUID(pod.UID)
		options.GracePeriodSeconds = new(int64(0))
		if err := ignoreNotFound(c.client.CoreV1().Pods(pod.Namespace).Delete(ctx, pod.Name, options)); err != nil {
			return err
		}
	}
	return ignoreNotFound(c.client.CoreV1().Nodes().Delete(ctx, node.Name, byUID(node.UID)))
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
