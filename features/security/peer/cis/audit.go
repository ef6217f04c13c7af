package cis

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/features/security/securityapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
	"github.com/tripod-cluster/tripod/internal/pki"
)

const (
	// stepTimeout limits the listing of API objects, and the inspection of one peer.
	stepTimeout     = time.Minute
	concurrentHosts = 32
)

// Auditor audits a whole cluster from one peer.
type Auditor struct {
	PKI    pki.Dir
	Client kubernetes.Interface // an administrator's client
	// Peers maps the name of every peer, including this one, to the URLs of its API.
	Peers map[string][]string
	// Pods are all pods. They come from a cache, because listing them would double the memory that they take.
	Pods []*podtable.Row
}

// host is the state of a peer or node, or the error that prevented its inspection.
type host[State any] struct {
	name  string
	state *State
	err   error
}

// clusterState is the input of all controls.
type clusterState struct {
	peers []host[PeerState]
	nodes []host[nodeState]

	pods                []*podtable.Row
	namespaces          []*corev1.Namespace
	services            []*corev1.Service
	serviceAccounts     []*corev1.ServiceAccount
	networkPolicies     []*networkingv1.NetworkPolicy
	roles               []*rbacv1.Role
	roleBindings        []*rbacv1.RoleBinding
	clusterRoles        []*rbacv1.ClusterRole
	clusterRoleBindings []*rbacv1.ClusterRoleBinding
	// tokenSecrets and bootstrapTokens hold the names of Secrets, as NAMESPACE/NAME.
	tokenSecrets, bootstrapTokens []string

	podsByProperty map[podProperty][]string // It is built on first use.
}

// Run evaluates every control. It returns an error if the API objects cannot be listed. A host that cannot be
// inspected fails its controls instead.
func (a *Auditor) Run(ctx context.Context) (securityapi.AuditReport, error) {
	c := &clusterState{pods: a.Pods}
	nodes, err := a.listObjects(ctx, c)
	if err != nil {
		return securityapi.AuditReport{}, fmt.Errorf("list the cluster's objects: %w: see `controld status`", err)
	}
	if err := a.inspectHosts(ctx, c, nodes); err != nil {
		return securityapi.AuditReport{}, err
	}
	return evaluate(c, time.Now()), nil
}

func (a *Auditor) listObjects(ctx context.Context, c *clusterState) (nodes []*corev1.Node, err error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	core, rbac := a.Client.CoreV1(), a.Client.RbacV1()
	group, ctx := errgroup.WithContext(ctx)
	group.Go(listInto(ctx, &nodes, core.Nodes().List))
	group.Go(listInto(ctx, &c.namespaces, core.Namespaces().List))
	group.Go(listInto(ctx, &c.services, core.Services("").List))
	group.Go(listInto(ctx, &c.serviceAccounts, core.ServiceAccounts("").List))
	group.Go(listInto(ctx, &c.networkPolicies, a.Client.NetworkingV1().NetworkPolicies("").List))
	group.Go(listInto(ctx, &c.roles, rbac.Roles("").List))
	group.Go(listInto(ctx, &c.roleBindings, rbac.RoleBindings("").List))
	group.Go(listInto(ctx, &c.clusterRoles, rbac.ClusterRoles().List))
	group.Go(listInto(ctx, &c.clusterRoleBindings, rbac.ClusterRoleBindings().List))
	for kind, names := range map[corev1.SecretType]*[]string{corev1.SecretTypeServiceAccountToken: &c.tokenSecrets, corev1.SecretTypeBootstrapToken: &c.bootstrapTokens} {
		group.Go(func() error {
			secrets, err := core.Secrets("").List(ctx, metav1.ListOptions{FieldSelector: "type=" + string(kind)})
			if err != nil {
				return err
			}
			for _, s := range secrets.Items {
				*names = append(*names, s.Namespace+"/"+s.Name)
			}
			return nil
		})
	}
	err = group.Wait()
	return nodes, err
}

// listInto returns a function that lists all objects of one kind into items.
func listInto[Item, List runtime.Object](ctx context.Context, items *[]Item, list func(context.Context, metav1.ListOptions) (List, error)) func() error {
	return func() error {
		result, err := list(ctx, metav1.ListOptions{})
		if err != nil {
			return err
		}
		return meta.EachListItem(result, func(o runtime.Object) error {
			*items = append(*items, o.(Item))
			return nil
		})
	}
}

func (a *Auditor) inspectHosts(ctx context.Context, c *clusterState, nodes []*corev1.Node) error {
	credentials, err := newProbeCredentials(a.PKI)
	if err != nil {
		return err
	}
	client := hostclient.New(a.PKI)
	defer client.Peers.CloseIdleConnections()
	var group errgroup.Group
	group.SetLimit(concurrentHosts)
	c.peers, c.nodes = make([]host[PeerState], len(a.Peers)), make([]host[nodeState], len(nodes))
	for n, name := range slices.Sorted(maps.Keys(a.Peers)) {
		group.Go(func() error {
			state, err := fetchPeerState(ctx, client, a.Peers[name])
			c.peers[n] = host[PeerState]{name, state, err}
			return ctx.Err()
		})
	}
	for n, node := range nodes {
		group.Go(func() error {
			state, err := inspectNode(ctx, client, hostclient.ForNode(node), credentials)
			c.nodes[n] = host[nodeState]{node.Name, state, err}
			return ctx.Err()
		})
	}
	return group.Wait()
}

func fetchPeerState(ctx context.Context, client *hostclient.Client, urls []string) (*PeerState, error) {
	if len(urls) == 0 {
		return nil, errors.New("the peer has not published an API address")
	}
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	return hostapi.Call(ctx, hostapi.Endpoint{Client: client.Peers, URL: urls[0]}, PeerRoute, hostapi.None{})
}
