//go:build system

package policy

import (
	"context"
	"fmt"
	"net/netip"
	"testing"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/test/harness/plane"
)

const (
	namespaceCount = 10
	// These two applications have real network namespaces on the first node. The first policy selects them.
	serverApp, clientApp = 0, 1
)

// cluster is a control plane with a pod of each application on every node.
type cluster struct {
	*plane.Plane
	client         kubernetes.Interface
	apps, policies int
}

func podIP(node, app int) netip.Addr {
	return netip.AddrFrom4([4]byte{10, byte(128 + node>>8), byte(node), byte(2 + app)})
}
func appNamespace(app int) string  { return fmt.Sprint("team", app%namespaceCount) }
func podName(node, app int) string { return fmt.Sprintf("app%d-%d", app, node) }

func newCluster(t *testing.T, nodes, apps int) *cluster {
	c := &cluster{Plane: plane.Ours(t, 1), apps: apps}
	c.client = c.Client(t)
	core := c.client.CoreV1()
	c.Grow(t, nodes)
	host := func(node int) string { return podIP(node, -1).String() }
	_, err := core.Nodes().PatchStatus(t.Context(), plane.NodeName(0), fmt.Appendf(nil, `{"status":{"addresses":[{"type":"InternalIP","address":%q}]}}`, host(0)))
	must(t, err)
	for i := range min(apps, namespaceCount) {
		_, err := core.Namespaces().Create(t.Context(), &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: appNamespace(i)}}, metav1.CreateOptions{})
		must(t, err)
		plane.Await(t, "a ServiceAccount", func(ctx context.Context) error {
			_, err := core.ServiceAccounts(appNamespace(i)).Get(ctx, "default", metav1.GetOptions{})
			return err
		})
	}
	plane.Each(t, nodes*apps, func(ctx context.Context, i int) error {
		node, app := i/apps, i%apps
		p := plane.Pod(podName(node, app))
		p.Spec.NodeName, p.Labels["app"], p.Labels["role"] = plane.NodeName(node), fmt.Sprint(app), fmt.Sprint(app)
		p, err := core.Pods(appNamespace(app)).Create(ctx, p, metav1.CreateOptions{})
		if err != nil {
			return err
		}
		p.Status.Phase, p.Status.HostIP, p.Status.PodIP = corev1.PodRunning, host(node), podIP(node, app).String()
		_, err = core.Pods(p.Namespace).UpdateStatus(ctx, p, metav1.UpdateOptions{})
		return err
	})
	return c
}

// policy returns the i-th NetworkPolicy, which allows the given port.
func (c *cluster) policy(i, port int) *networkingv1.NetworkPolicy {
	app, from, at := i%c.apps, (i+1+i/c.apps)%c.apps, new(intstr.FromInt(port))
	return &networkingv1.NetworkPolicy{ObjectMeta: metav1.ObjectMeta{Namespace: appNamespace(app), Name: fmt.Sprint("p", i)}, Spec: networkingv1.NetworkPolicySpec{
		PodSelector: metav1.LabelSelector{MatchLabels: map[string]string{"app": fmt.Sprint(app)}},
		Ingress: []networkingv1.NetworkPolicyIngressRule{{
			From: []networkingv1.NetworkPolicyPeer{{
				NamespaceSelector: &metav1.LabelSelector{MatchLabels: map[string]string{corev1.LabelMetadataName: appNamespace(from)}},
				PodSelector:       &metav1.LabelSelector{MatchLabels: map[string]string{"role": fmt.Sprint(from)}},
			}},
			Ports: []networkingv1.NetworkPolicyPort{{Port: at}, {Port: at, Protocol: new(corev1.ProtocolUDP)}},
		}},
	}}
}

// createPolicies creates policies until there are n.
func (c *cluster) createPolicies(t *testing.T, n int) {
	plane.Each(t, n-c.policies, func(ctx context.Context, i int) error {
		p := c.policy(c.policies+i, 8000+c.policies+i)
		_, err := c.client.NetworkingV1().NetworkPolicies(p.Namespace).Create(ctx, p, metav1.CreateOptions{})
		return err
	})
	c.policies = n
}

// allowByPolicy allows or denies the client by changing the port of the first policy.
func (c *cluster) allowByPolicy(t *testing.T, pass bool) {
	p := c.policy(0, map[bool]int{true: port, false: port + 1}[pass])
	_, err := c.client.NetworkingV1().NetworkPolicies(p.Namespace).Update(t.Context(), p, metav1.UpdateOptions{})
	must(t, err)
}

// allowByLabel allows or denies the client by changing its label, which has the effect of adding or removing a pod.
func (c *cluster) allowByLabel(t *testing.T, pass bool) {
	patch := fmt.Appendf(nil, `{"metadata":{"labels":{"role":%q}}}`, map[bool]string{true: fmt.Sprint(clientApp), false: "none"}[pass])
	_, err := c.client.CoreV1().Pods(appNamespace(clientApp)).Patch(t.Context(), podName(0, clientApp), types.MergePatchType, patch, metav1.PatchOptions{})
	must(t, err)
}
