package power

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	dynamicfake "k8s.io/client-go/dynamic/fake"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/dataplane/nettest"
	"github.com/tripod-cluster/tripod/features/power"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/test/harness/bmcsim"
)

const (
	nodeName  = "host4"
	hostUUID  = "7d3a91c2-5b0e-4f68-9a17-c4e2806bd5f3"
	otherUUID = "e1b7406f-28c9-4d35-b6a0-93f5172c8e4d"
	loopback  = "127.0.0.1:0"
)

func TestMain(m *testing.M) { nettest.Main(m) }

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Fatalf("got the error %v, want one with %q", err, text)
	}
}

// host records what a BMC does to it. It starts switched on.
type host struct {
	off atomic.Bool
	// transition is held by a test to keep the next action from finishing.
	transition sync.Mutex

	mu      sync.Mutex
	actions []string
}

func (h *host) simulated() bmcsim.Host {
	action := func(name string, off bool) func() {
		return func() {
			h.mu.Lock()
			h.actions = append(h.actions, name)
			h.mu.Unlock()
			h.transition.Lock()
			defer h.transition.Unlock()
			h.off.Store(off)
		}
	}
	return bmcsim.Host{
		UUID: hostUUID, IsOn: func() bool { return !h.off.Load() },
		PowerOn: action("on", false), PowerOff: action("cut", true), Shutdown: action("shutdown", true),
	}
}

func (h *host) wantActions(t *testing.T, want ...string) {
	t.Helper()
	h.mu.Lock()
	defer h.mu.Unlock()
	if !slices.Equal(h.actions, want) {
		t.Fatalf("got the actions %q, want %q", h.actions, want)
	}
}

// cluster is a fake API with one Node and its Machine.
type cluster struct {
	*power.Hosts
	t      *testing.T
	voters map[string]bool
	// timeShift is added to the age of every timestamp.
	timeShift time.Duration
}

func newCluster(t *testing.T, spec machine.Spec) *cluster {
	c := &cluster{t: t}
	c.Hosts = &power.Hosts{
		Machines: machine.Client{Dynamic: dynamicfake.NewSimpleDynamicClient(runtime.NewScheme()), ClusterID: 1},
		Kube:     fake.NewSimpleClientset(bmcsim.Secret()),
		Voters:   func(context.Context) map[string]bool { return c.voters },
		Peers: func() (peers []power.Peer) {
			for name := range c.voters {
				peers = append(peers, power.Peer{ID: "id-" + name, Name: name})
			}
			return peers
		},
		Nodes: func() (nodes []*corev1.Node) {
			list, err := c.Kube.CoreV1().Nodes().List(t.Context(), metav1.ListOptions{})
			check(t, err)
			for _, node := range list.Items {
				nodes = append(nodes, &node)
			}
			return nodes
		},
	}
	c.addHost(nodeName, hostUUID, spec)
	return c
}

func newRedfishCluster(t *testing.T) (*cluster, *host, *bmcsim.Redfish) {
	h := &host{}
	sim := bmcsim.StartRedfish(t, loopback, h.simulated(), bmcsim.AllQuirks)
	spec := sim.Spec()
	spec.Autoscale = true
	return newCluster(t, spec), h, sim
}

func (c *cluster) addHost(name, uuid string, spec machine.Spec) *corev1.Node {
	meta := metav1.ObjectMeta{Name: name}
	object, err := (&machine.Machine{ObjectMeta: meta, Spec: spec}).ToUnstructured()
	check(c.t, err)
	_, err = c.Machines.Dynamic.Resource(machine.Resource).Create(c.t.Context(), object, metav1.CreateOptions{})
	check(c.t, err)
	node := &corev1.Node{ObjectMeta: meta, Status: corev1.NodeStatus{NodeInfo: corev1.NodeSystemInfo{SystemUUID: uuid, BootID: "first"}}}
	node, err = c.Kube.CoreV1().Nodes().Create(c.t.Context(), node, metav1.CreateOptions{})
	check(c.t, err)
	return node
}

func (c *cluster) node() *corev1.Node {
	node, err := c.Node(c.t.Context(), nodeName)
	check(c.t, err)
	return node
}

func (c *cluster) editNode(edit func(*corev1.Node)) {
	node := c.node()
	edit(node)
	_, err := c.Kube.CoreV1().Nodes().Update(c.t.Context(), node, metav1.UpdateOptions{})
	check(c.t, err)
}

func (c *cluster) submit(request machine.Request) {
	c.t.Helper()
	if request.Requester == "" {
		request.Requester = machine.ByOperator
	}
	_, err := c.Machines.Submit(c.t.Context(), c.node(), request)
	check(c.t, err)
}

// reconciler returns a new Reconciler, so that every step is taken as if by a new leader.
func (c *cluster) reconciler() *power.Reconciler {
	return &power.Reconciler{Hosts: c.Hosts, Since: func(t time.Time) time.Duration { return time.Since(t) + c.timeShift }, Report: func(*machine.Machine) {}}
}

func (c *cluster) step() machine.Status {
	c.t.Helper()
	_, err := c.reconciler().Reconcile(c.t.Context(), nodeName)
	check(c.t, err)
	m, err := c.Machines.Get(c.t.Context(), nodeName)
	check(c.t, err)
	return m.Status
}

// finish runs the request to its end. It must succeed if failure is empty, and otherwise fail with that text.
func (c *cluster) finish(failure string) {
	c.t.Helper()
	var request *machine.Request
	poll.Until(c.t, time.Minute, "the request ends", func() bool {
		request = c.step().Request
		return !request.Active()
	})
	if (request.Phase == machine.Succeeded) != (failure == "") || !strings.Contains(request.Message, failure) {
		c.t.Fatalf("got the phase %s with the message %q, want the failure %q", request.Phase, request.Message, failure)
	}
}

func (c *cluster) run(request machine.Request) {
	c.t.Helper()
	c.submit(request)
	c.finish("")
}

func (c *cluster) wantOffOnPurpose(want bool) {
	c.t.Helper()
	if got := machine.OffOnPurpose(c.node()); got != want {
		c.t.Fatalf("off on purpose: got %t, want %t", got, want)
	}
}
