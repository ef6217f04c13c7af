//go:build system

package overload

import (
	"context"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/controllers/runtime/podstate"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
	"github.com/tripod-cluster/tripod/test/harness/plane"
)

const namespace = metav1.NamespaceDefault

// cluster has one pod on each node, and one Service for all pods.
type cluster struct {
	plane *plane.Plane
	admin *kubernetes.Clientset
	nodes []*simulatedNode

	mu     sync.Mutex
	marked sets.Set[string] // the nodes that have been not ready, or whose pod has been
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func startCluster(t *testing.T, size int) *cluster {
	p := plane.OursWithDefaults(t, 3, nil)
	c := &cluster{plane: p, admin: p.Client(t), marked: sets.New[string]()}
	roots, issue := x509.NewCertPool(), p.NodeCertificates(t)
	if !roots.AppendCertsFromPEM(p.Config(t).CAData) {
		t.Fatal("the kubeconfig has no CA")
	}
	for i := range size {
		n := &simulatedNode{name: plane.NodeName(i), podIP: fmt.Sprintf("10.%d.%d.2", 128+i/256, i%256)}
		certificate, err := issue(n.name)
		must(t, err)
		n.start(t, []string{c.peerAddress(0), c.peerAddress(1), c.peerAddress(2)}, roots, certificate)
		c.nodes = append(c.nodes, n)
		pod := plane.Pod(n.name)
		pod.Spec.NodeName = n.name
		_, err = c.admin.CoreV1().Pods(namespace).Create(t.Context(), pod, metav1.CreateOptions{})
		must(t, err)
	}
	c.awaitRenewals(t)
	_, err := c.admin.CoreV1().Services(namespace).Create(t.Context(), &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: "web"},
		Spec: corev1.ServiceSpec{Selector: plane.Labels(), Ports: []corev1.ServicePort{{Port: 80}}}}, metav1.CreateOptions{})
	must(t, err)
	plane.Await(t, "an endpoint on every node", c.checkEndpoints)
	for i := range p.Peers() { // One of the peers is killed later.
		core := informers.NewSharedInformerFactory(p.ClientOf(t, i), 0).Core().V1()
		watch(t.Context(), t, core.Pods().Informer(), func(pod *corev1.Pod) {
			c.observe(pod.Spec.NodeName, podstate.Ready(pod) && pod.DeletionTimestamp == nil)
		})
		watch(t.Context(), t, core.Nodes().Informer(), func(n *corev1.Node) {
			c.observe(n.Name, kubenode.IsReady(n))
		})
	}
	return c
}

func (c *cluster) peerAddress(i int) string { return strings.TrimPrefix(c.plane.Spread(i), "https://") }

func (c *cluster) observe(node string, ready bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !ready {
		c.marked.Insert(node)
	}
}

func (c *cluster) liveNodes() sets.Set[string] {
	live := sets.New[string]()
	for _, n := range c.nodes {
		if !n.killed.Load() {
			live.Insert(n.name)
		}
	}
	return live
}

// checkEndpoints returns an error unless exactly the live nodes have a ready endpoint.
func (c *cluster) checkEndpoints(ctx context.Context) error {
	list, err := c.admin.DiscoveryV1().EndpointSlices(namespace).List(ctx, metav1.ListOptions{LabelSelector: discoveryv1.LabelServiceName + "=web"})
	if err != nil {
		return err
	}
	got, want := sets.New[string](), c.liveNodes()
	for _, slice := range list.Items {
		for _, endpoint := range slice.Endpoints {
			if *endpoint.Conditions.Ready {
				got.Insert(*endpoint.NodeName)
			}
		}
	}
	if !got.Equal(want) {
		return fmt.Errorf("%d live nodes have no ready endpoint, and the dead nodes %v have one", want.Difference(got).Len(), sets.List(got.Difference(want)))
	}
	return nil
}

func (c *cluster) expectOnlyDeadNodesMarked(t *testing.T) {
	t.Helper()
	if err := c.checkEndpoints(t.Context()); err != nil {
		t.Error(err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if healthy := sets.List(c.marked.Intersection(c.liveNodes())); len(healthy) > 0 {
		t.Errorf("%d healthy nodes or their pods were marked, such as %s; want none", len(healthy), healthy[0])
	}
}

// awaitRenewals waits until every live node has renewed its Lease once more.
func (c *cluster) awaitRenewals(t *testing.T) {
	t.Helper()
	for _, n := range c.nodes {
		n.renewals.Store(0)
	}
	plane.Await(t, "a renewal of every Lease", func(context.Context) error {
		for _, n := range c.nodes {
			if !n.killed.Load() && n.renewals.Load() == 0 {
				return fmt.Errorf("%s has not renewed", n.name)
			}
		}
		return nil
	})
}

// takeHandshakes returns the TLS handshakes since its last call: those of all nodes, and the most of one node, with its log.
//
// It omits those with the killed peers, which burden no server. The kernel closes the connections of a killed process before
// its listening socket, so a node that reconnects at once can still start a handshake there.
func (c *cluster) takeHandshakes(killed ...string) (total, most int, log string) {
	for _, n := range c.nodes {
		const prefix = `msg="TLS handshake with an API peer" peer=`
		text := n.peerLog.take()
		count := strings.Count(text, prefix)
		for _, peer := range killed {
			count -= strings.Count(text, prefix+peer+" ")
		}
		if total += count; count > most {
			most, log = count, text
		}
	}
	return total, most, log
}

// writeLatency returns the 90th percentile of a series of writes through all peers.
func (c *cluster) writeLatency(t *testing.T) time.Duration {
	var took []time.Duration
	for peer := range c.plane.Peers() {
		client := c.plane.ClientOf(t, peer)
		for range 30 {
			began := time.Now()
			patch := fmt.Appendf(nil, `{"metadata":{"annotations":{"written":"%d"}}}`, began.UnixNano())
			_, err := client.CoreV1().ServiceAccounts(namespace).Patch(t.Context(), "default", types.MergePatchType, patch, metav1.PatchOptions{})
			must(t, err)
			took = append(took, time.Since(began))
		}
	}
	slices.Sort(took)
	return took[len(took)*9/10]
}
