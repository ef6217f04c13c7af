package autoscaler

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/api/autoscaling"
	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/scheduling/schedtest"
	"github.com/tripod-cluster/tripod/scheduling/simulation"
)

// fixture is a cluster in memory. Its scans apply the planned Node changes and power requests. Tests play the part of
// the hosts. The node "fixed" has 4 CPUs and no Machine.
type fixture struct {
	observation
	t          *testing.T
	fixed      []*corev1.Node
	managed    []*host
	pods       []*corev1.Pod
	daemonSets []*appsv1.DaemonSet
	last       plan
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{t: t, fixed: []*corev1.Node{testNode("fixed", "4")}}
	f.now, f.settings, f.caGeneration = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC), defaultSettings(), 1
	f.since = func(date time.Time) time.Duration { return f.now.Sub(date) }
	f.ownerExists = func(*corev1.Pod) bool { return true }
	return f
}

func testNode(name, cpu string) *corev1.Node {
	node := schedtest.Node(name, cpu, "8Gi")
	node.UID, node.Status.NodeInfo.BootID = types.UID(name), "first"
	node.Annotations = map[string]string{pki.CertificatesAnnotation: `[{"name":"client","ends":"2031-01-01T00:00:00Z","generation":1}]`}
	setReady(node, corev1.ConditionTrue)
	return node
}

func testMachine(name string) *machine.Machine {
	return &machine.Machine{
		ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: machine.Spec{Autoscale: true},
		Status: machine.Status{Method: "IPMI", Power: machine.PowerOn},
	}
}

// testPod returns a pod of a ReplicaSet. It is unschedulable if node is empty.
func testPod(name, cpu, node string) *corev1.Pod {
	pod := schedtest.Pod(name, cpu, "1Mi", schedtest.On(node))
	pod.OwnerReferences = []metav1.OwnerReference{{Kind: "ReplicaSet", UID: types.UID(name), Controller: new(true)}}
	pod.Annotations = map[string]string{}
	if node == "" {
		pod.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodScheduled, Status: corev1.ConditionFalse, Reason: corev1.PodReasonUnschedulable}}
	}
	return pod
}

func setReady(node *corev1.Node, status corev1.ConditionStatus) {
	node.Status.Conditions = []corev1.NodeCondition{{Type: corev1.NodeReady, Status: status}}
}

func addTaint(node *corev1.Node, key string) {
	node.Spec.Taints = append(node.Spec.Taints, corev1.Taint{Key: key, Effect: corev1.TaintEffectNoSchedule})
}

func (f *fixture) addHost(name, cpu string) *host {
	h := &host{node: testNode(name, cpu), machine: testMachine(name)}
	f.managed = append(f.managed, h)
	return h
}

// addOffHost adds a host whose annotation the first scan reconstructs.
func (f *fixture) addOffHost(name, cpu string) *host {
	h := f.addHost(name, cpu)
	addTaint(h.node, autoscaling.SuspendedTaint)
	setReady(h.node, corev1.ConditionUnknown)
	h.machine.Status.Power = machine.PowerOff
	return h
}

func (f *fixture) addPod(cpu, node string) *corev1.Pod {
	pod := testPod(fmt.Sprint("pod-", len(f.pods)), cpu, node)
	pod.CreationTimestamp = metav1.NewTime(f.now.Add(-time.Minute))
	f.pods = append(f.pods, pod)
	return pod
}

func (f *fixture) addBudget(allowed int32) {
	f.budgets = append(f.budgets, &policyv1.PodDisruptionBudget{
		ObjectMeta: metav1.ObjectMeta{Namespace: f.pods[0].Namespace, Name: "all"},
		Spec:       policyv1.PodDisruptionBudgetSpec{Selector: &metav1.LabelSelector{}},
		Status:     policyv1.PodDisruptionBudgetStatus{DisruptionsAllowed: allowed},
	})
}

func (f *fixture) podsOn(node string) []*corev1.Pod {
	return slices.DeleteFunc(slices.Clone(f.pods), func(pod *corev1.Pod) bool { return pod.Spec.NodeName != node })
}

// scanAfter lets time pass, runs a scan, and returns the plan of the first host.
func (f *fixture) scanAfter(d time.Duration) *hostPlan {
	f.now, f.uptime, f.hosts, f.pending = f.now.Add(d), f.uptime+d, nil, f.podsOn("")
	nodes := slices.Clone(f.fixed)
	for _, h := range f.managed {
		h.setRows(podtable.FromPods(f.podsOn(h.node.Name)))
		f.hosts, nodes = append(f.hosts, *h), append(nodes, h.node)
	}
	f.cluster = simulation.New(simulation.State{Nodes: nodes, Pods: f.pods, DaemonSets: f.daemonSets, Objects: &schedtest.Objects{}})
	f.last = makePlan(f.observation, f.last.timers)
	for i, h := range f.last.hosts {
		var err error
		if f.managed[i].node, err = h.desiredNode(f.now); err != nil {
			f.t.Fatal(err)
		}
		if h.power != "" {
			h.machine.Status.Request = &machine.Request{Action: h.power, Requester: machine.ByAutoscaler, Phase: machine.Pending, BootID: h.state.BootID}
		}
	}
	return f.last.hosts[0]
}

// scanUntilDue runs the scan that finds unneeded hosts, and the one that begins to drain them.
func (f *fixture) scanUntilDue() {
	f.scanAfter(0)
	f.scanAfter(f.settings.unneededTime)
}

func finishRequest(h *host, power machine.PowerState) {
	h.machine.Status.Request.Phase, h.machine.Status.Power = machine.Succeeded, power
}

func boot(h *host) {
	h.node.Status.NodeInfo.BootID = "second"
	setReady(h.node, corev1.ConditionTrue)
}

// expect checks the recorded phase of a host, and that its explanation contains a text.
func (f *fixture) expect(h *host, phase autoscaling.Phase, text string) {
	f.t.Helper()
	state, _ := autoscaling.StateOf(h.node)
	if explanation := autoscaling.Explain(h.node); state.Phase != phase || !strings.Contains(explanation, text) {
		f.t.Fatalf("%s: got the phase %s (%s), want %s and %q", h.node.Name, state.Phase, explanation, phase, text)
	}
}

func (f *fixture) expectInService(h *host) {
	f.t.Helper()
	if len(h.node.Spec.Taints) > 0 || h.node.Spec.Unschedulable || h.machine.Status.Request.Active() {
		f.t.Fatalf("got the spec %+v and the request %v, want no taint, cordon or active request", h.node.Spec, h.machine.Status.Request)
	}
}
