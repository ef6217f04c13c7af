package revocation

import (
	"context"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/api/auth/credentials"
	"github.com/tripod-cluster/tripod/api/auth/jointoken"
	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/features/security/securityapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// nodeRemover expels a node. Each step can be repeated.
type nodeRemover struct {
	revoker revoker
	client  func() (kubernetes.Interface, error)
	peers   func() []hostclient.Host
}

// remove deletes the Node only after the peers have applied the revocation, because the host would register it again.
func (n nodeRemover) remove(ctx context.Context, q securityapi.RevokeRequest) (result securityapi.RemovedNode, err error) {
	if problems := validation.IsDNS1123Subdomain(q.Name); len(problems) > 0 {
		return result, fmt.Errorf("%q is not a node name: `kubectl get nodes` shows the names", q.Name)
	}
	result.Revoked, err = n.revoker.revoke(ctx, credentials.NodePrefix+q.Name)
	if err != nil {
		return result, err
	}
	result.Name = q.Name
	err = n.deleteObjects(ctx, &result)
	if err != nil && !hostapi.IsDryRun(ctx) {
		return result, fmt.Errorf("the certificates of node %s are revoked, but its Node or pods remain: %w: run the command again", q.Name, err)
	}
	return result, err
}

func (n nodeRemover) deleteObjects(ctx context.Context, result *securityapi.RemovedNode) error {
	client, err := n.client()
	if err != nil {
		return err
	}
	node, err := client.CoreV1().Nodes().Get(ctx, result.Name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		node = &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: result.Name}}
	} else if err != nil {
		return err
	}
	pods, err := podsOn(ctx, client, result.Name)
	if err != nil {
		return err
	}
	result.Known, result.Pods, result.Peer = result.Known || node.UID != "", len(pods), n.peerOn(node)
	if hostapi.IsDryRun(ctx) {
		return nil
	}
	return DeleteNode(ctx, client, node.Name, node.UID)
}

func (n nodeRemover) peerOn(node *corev1.Node) string {
	for _, p := range n.peers() {
		if strings.EqualFold(p.Name, node.Name) || slices.ContainsFunc(node.Status.Addresses, func(a corev1.NodeAddress) bool { return a.Address == p.Address }) {
			return p.Name
		}
	}
	return ""
}

func podsOn(ctx context.Context, client kubernetes.Interface, node string) ([]corev1.Pod, error) {
	pods, err := client.CoreV1().Pods("").List(ctx, metav1.ListOptions{FieldSelector: "spec.nodeName=" + node})
	if err != nil {
		return nil, err
	}
	return pods.Items, nil
}

// deleteTokensFor deletes the join tokens that were made for a node name, because its host may still have one.
func deleteTokensFor(ctx context.Context, client kubernetes.Interface, node string) error {
	secrets := client.CoreV1().Secrets(metav1.NamespaceSystem)
	tokens, err := secrets.List(ctx, metav1.ListOptions{FieldSelector: "type=" + string(corev1.SecretTypeBootstrapToken)})
	if err != nil {
		return err
	}
	for _, token := range tokens.Items {
		if jointoken.NodeNameOf(strings.Split(string(token.Data["auth-extra-groups"]), ",")) != node {
			continue
		}
		if err := secrets.Delete(ctx, token.Name, metav1.DeleteOptions{}); err != nil && !apierrors.IsNotFound(err) {
			return err
		}
	}
	return nil
}

// DeleteNode deletes the join tokens and the pods of a revoked node, and its Node unless uid is empty. That ends the pods'
// ServiceAccount tokens. The pod garbage collector would wait, and would spare the pods if a Node of that name existed again.
func DeleteNode(ctx context.Context, client kubernetes.Interface, name string, uid types.UID) error {
	if err := deleteTokensFor(ctx, client, name); err != nil {
		return err
	}
	pods, err := podsOn(ctx, client, name)
	if err != nil {
		return err
	}
	for _, pod := range pods {
		options := metav1.DeleteOptions{Preconditions: metav1.NewUIDPreconditions(string(pod.UID)), GracePeriodSeconds: new(int64(0))}
		if err := client.CoreV1().Pods(pod.Namespace).Delete(ctx, pod.Name, options); err != nil && !apierrors.IsNotFound(err) {
			return err
		}
	}
	if uid == "" {
		return nil
	}
	err = client.CoreV1().Nodes().Delete(ctx, name, metav1.DeleteOptions{Preconditions: metav1.NewUIDPreconditions(string(uid))})
	if apierrors.IsNotFound(err) {
		return nil
	}
	return err
}
