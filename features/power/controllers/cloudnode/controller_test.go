package cloudnode

import (
	"fmt"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	apiruntime "k8s.io/apimachinery/pkg/runtime"
	dynamicfake "k8s.io/client-go/dynamic/fake"
	clocktesting "k8s.io/utils/clock/testing"

	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/controllers/runtime/elapsed"
	"github.com/tripod-cluster/tripod/controllers/runtime/runtimetest"
	"github.com/tripod-cluster/tripod/features/power"
)

func TestController_InitializesNodesAndRemovesOneAtATime(t *testing.T) {
	var nodes, machines []apiruntime.Object
	for i := range 6 {
		ready := corev1.ConditionTrue
		if i < 2 {
			ready = corev1.ConditionUnknown
		}
		m, err := newMachine(fmt.Sprint(i)).ToUnstructured()
		if err != nil {
			t.Fatal(err)
		}
		nodes, machines = append(nodes, newNode(m.GetName(), ready)), append(machines, m)
	}
	cluster, clock := runtimetest.New(t, nodes...), clocktesting.NewFakeClock(testNow)
	cluster.Clock, cluster.Elapsed = clock, elapsed.New(clock) // The cluster has not been running since the nodes were lost.
	lister := cluster.Informers.Core().V1().Nodes().Lister()
	hosts := &power.Hosts{
		Machines: machine.Client{Dynamic: dynamicfake.NewSimpleDynamicClient(apiruntime.NewScheme(), machines...)},
		Peers:    func() []power.Peer { return nil },
		Nodes:    func() []*corev1.Node { all, _ := lister.List(labels.Everything()); return all },
	}
	var instance runtime.Controller
	cluster.Run(t, map[string]runtime.Builder{"cloudnode": func(q runtime.Queue) (_ runtime.Controller, err error) {
		instance, err = New(cluster.Deps(), q, hosts)
		return instance, err
	}})
	runtimetest.Eventually(t, func() string {
		for _, n := range hosts.Nodes() {
			if n.Spec.ProviderID != "tripod://"+n.Name || n.Labels[corev1.LabelTopologyZone] != "room-a" || n.Labels[rackLabel] != "r1" {
				return fmt.Sprintf("got %q and %v, want a provider ID, a zone and a rack", n.Spec.ProviderID, n.Labels)
			}
		}
		return ""
	})
	for _, step := range []struct {
		after time.Duration
		want  int
	}{{59 * time.Minute, 6}, {time.Minute, 5}, {removalInterval - time.Second, 5}, {time.Second, 4}, {24 * time.Hour, 4}} {
		clock.Step(step.after)
		runtimetest.Eventually(t, func() string {
			for _, node := range hosts.Nodes() {
				if _, err := instance.Reconcile(t.Context(), node.Name); err != nil {
					return err.Error()
				}
			}
			if list, _ := cluster.CoreV1().Nodes().List(t.Context(), metav1.ListOptions{}); len(list.Items) != step.want || len(hosts.Nodes()) != step.want {
				return fmt.Sprintf("after %v: got %d nodes, want %d", clock.Since(testNow), len(list.Items), step.want)
			}
			return ""
		})
	}
}
