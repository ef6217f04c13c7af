package autoscaler

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	apiruntime "k8s.io/apimachinery/pkg/runtime"
	dynamicfake "k8s.io/client-go/dynamic/fake"
	clienttesting "k8s.io/client-go/testing"

	"github.com/tripod-cluster/tripod/api/autoscaling"
	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/controllers/runtime/runtimetest"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/scheduling/schedtest"
	"github.com/tripod-cluster/tripod/scheduling/simulation"
)

func machineClient(t *testing.T, m *machine.Machine) machine.Client {
	object, err := m.ToUnstructured()
	if err != nil {
		t.Fatal(err)
	}
	return machine.Client{Dynamic: dynamicfake.NewSimpleDynamicClient(apiruntime.NewScheme(), object)}
}

// runController returns the number of simulations so far.
func runController(t *testing.T, c *runtimetest.Cluster, machines machine.Client) *atomic.Int32 {
	simulations, core := &atomic.Int32{}, c.Informers.Core().V1()
	config := Config{
		Simulate: func() (*simulation.Simulation, error) {
			simulations.Add(1)
			return simulation.New(simulation.State{Nodes: listAll(core.Nodes().Lister().List), Pods: listAll(core.Pods().Lister().List), Objects: &schedtest.Objects{}}), nil
		},
		Upgrade:   func() (Upgrade, error) { return Upgrade{}, nil },
		IsPeer:    func(*corev1.Node) bool { return false },
		RunsCeph:  func(string) bool { return false },
		IsWitness: func(string) bool { return false },
	}
	c.Run(t, map[string]runtime.Builder{"autoscaler": func(q runtime.Queue) (runtime.Controller, error) {
		return New(c.Deps(), q, config, machines, nil)
	}})
	return simulations
}

func TestController_DrainsAndSwitchesOff(t *testing.T) {
	t.Parallel()
	node, pod := testNode("a", "4"), testPod("web", "1", "a")
	node.Annotations[pki.CertificatesAnnotation] = "[]"
	c := runtimetest.New(t, testNode("fixed", "4"), node, pod, &corev1.ConfigMap{
		ObjectMeta: metav1.ObjectMeta{Namespace: metav1.NamespaceSystem, Name: settingsConfigMap},
		Data:       map[string]string{"scan-interval": "1s", "scale-down-unneeded-time": "0s", "node-delete-delay-after-taint": "1s"},
	})
	c.PrependReactor("create", "pods", func(eviction clienttesting.Action) (bool, apiruntime.Object, error) {
		return true, nil, c.Tracker().Delete(eviction.GetResource(), pod.Namespace, pod.Name)
	})
	machines := machineClient(t, testMachine("a"))
	runController(t, c, machines)
	poll.UntilNoError(t, runtimetest.Timeout, "carry out the power-off", func() error {
		m, err := machines.Get(t.Context(), "a")
		if err != nil || !m.Status.Request.Active() {
			return errors.Join(err, errors.New("there is no request"))
		}
		m.Status.Request.Phase, m.Status.Power = machine.Succeeded, machine.PowerOff
		return machines.UpdateStatus(t.Context(), m)
	})
	poll.Until(t, runtimetest.Timeout, "the status counts the suspended node", func() bool {
		status, err := c.CoreV1().ConfigMaps(metav1.NamespaceSystem).Get(t.Context(), statusConfigMap, metav1.GetOptions{})
		return err == nil && strings.Contains(status.Data["status"], "suspended: 1")
	})
	want := []string{
		"ScaleDown: Draining the node, because its pods fit on other nodes",
		"ScaleDown: Evicted so that node a can be switched off",
		"ScaleDown: Switched the host off, because its pods fit on other nodes",
	}
	if got := c.Events.All(); !slices.Equal(got, want) {
		t.Errorf("got the events %q, want %q", got, want)
	}
}

func TestController_IsIdleWithoutOptIn(t *testing.T) {
	t.Parallel()
	node, m := testNode("a", "4"), testMachine("a")
	addTaint(node, autoscaling.DrainingTaint) // Another autoscaler has set it.
	m.Spec.Autoscale = false
	c := runtimetest.New(t, node, testPod("pending", "8", ""))
	simulations := runController(t, c, machineClient(t, m))
	c.Settle(t)
	if simulations.Load() != 0 || c.Writes() != 0 {
		t.Errorf("got %d simulations and %d writes, want none", simulations.Load(), c.Writes())
	}
}

func TestApply_RequestsNoPowerOffIfTheNodeHasChanged(t *testing.T) {
	f := newFixture(t)
	f.addHost("a", "4").node.ResourceVersion = "outdated"
	f.scanUntilDue()
	a := &applier{Deps: runtimetest.New(t, testNode("a", "4")).Deps(), machines: machineClient(t, testMachine("a")), onWrite: func(string) {}}
	if err := a.apply(t.Context(), f.scanAfter(time.Minute), f.settings); !apierrors.IsConflict(err) {
		t.Errorf("got %v, want a conflict", err)
	}
	if m, err := a.machines.Get(t.Context(), "a"); err != nil || m.Status.Request != nil {
		t.Errorf("got %+v and %v, want a Machine without a request", m, err)
	}
}

func TestScan_BoundsItsWorkInALargeCluster(t *testing.T) {
	f := newFixture(t)
	var nodes []apiruntime.Object
	for i := range 50 {
		h := f.addHost(fmt.Sprint("host-", i), "4")
		f.addPod("10m", h.node.Name)
		nodes = append(nodes, h.node)
	}
	c := runtimetest.New(t, append(nodes, f.addOffHost("last", "8").node)...)
	f.addPod("5", "")
	f.scanAfter(0)
	if got := len(f.last.timers.unneededSince); got != maxOccupiedCandidates {
		t.Errorf("got %d unneeded hosts, want %d", got, maxOccupiedCandidates)
	}
	var written []string
	a := &applier{Deps: c.Deps(), machines: machineClient(t, testMachine("last")), metrics: newMetrics(nil), onWrite: func(name string) { written = append(written, name) }}
	if errs := a.applyAll(t.Context(), f.last.hosts, f.settings); len(errs) > 0 || c.Writes() != maxMinorUpdates+1 || written[0] != "last" {
		t.Errorf("got the writes %v and the errors %v, want the power-on and then %d others", written, errs, maxMinorUpdates)
	}
}
