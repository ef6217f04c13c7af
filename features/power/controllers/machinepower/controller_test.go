package machinepower

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	apiruntime "k8s.io/apimachinery/pkg/runtime"
	dynamicfake "k8s.io/client-go/dynamic/fake"

	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/controllers/runtime/runtimetest"
	"github.com/tripod-cluster/tripod/features/power"
)

// A Machine without power control is never polled, so only the watch can deliver its request.
func TestController_HandlesNewRequestsAndOrphanedTaints(t *testing.T) {
	node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "a"}}
	orphan := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "b"}, Spec: corev1.NodeSpec{Taints: []corev1.Taint{{Key: machine.PoweredOffTaint}}}}
	object, err := (&machine.Machine{ObjectMeta: node.ObjectMeta}).ToUnstructured()
	if err != nil {
		t.Fatal(err)
	}
	cluster, custom := runtimetest.New(t, node, orphan), dynamicfake.NewSimpleDynamicClient(apiruntime.NewScheme(), object)
	hosts := &power.Hosts{Machines: machine.Client{Dynamic: custom}, Kube: cluster.Clientset}
	cluster.Run(t, map[string]runtime.Builder{"machinepower": func(q runtime.Queue) (runtime.Controller, error) { return New(cluster.Deps(), q, hosts) }})
	runtimetest.Eventually(t, func() string {
		if got, err := hosts.Node(t.Context(), "b"); err != nil || machine.OffByOperator(got) {
			return fmt.Sprintf("got %v, %v, want no taint on a Node without a Machine", got, err)
		}
		if got, err := hosts.Machines.Get(t.Context(), "a"); err != nil || got.Status.Power == "" {
			return fmt.Sprintf("got %+v, %v, want a status", got, err)
		}
		for _, action := range custom.Actions() {
			if action.GetVerb() == "watch" {
				return ""
			}
		}
		return "got no watch of Machines, want one"
	})
	if _, err := hosts.Machines.Submit(t.Context(), node, machine.Request{Action: machine.ActionOn, Requester: machine.ByOperator}); err != nil {
		t.Fatal(err)
	}
	runtimetest.Eventually(t, func() string {
		if got := strings.Join(cluster.Events.All(), "\n"); !strings.Contains(got, "PowerRequestFailed") || !strings.Contains(got, "no power control") {
			return fmt.Sprintf("got the events %q, want the request's failure", got)
		}
		return ""
	})
}

func TestLimitPolls_SilentBMCsDoNotDelayRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var calls, postponed atomic.Int32
		reconcile := limitPolls(func(context.Context, string) (time.Duration, error) {
			calls.Add(1)
			time.Sleep(time.Minute)
			return 0, nil
		}, func(name string) *machine.Machine {
			m := &machine.Machine{Spec: machine.Spec{IPMI: &machine.IPMI{}}}
			if name == "requested" {
				m.Status.Request = &machine.Request{Phase: machine.Pending}
			}
			return m
		})
		start := func(name string) {
			go func() {
				if retry, _ := reconcile(t.Context(), name); retry > 0 {
					postponed.Add(1)
				}
			}()
			synctest.Wait()
		}
		for round := range 2 {
			for range maxPolls + 3 {
				start("idle")
			}
			start("requested")
			if got, waiting := calls.Swap(0), postponed.Swap(0); got != maxPolls+1 || waiting != 3 {
				t.Errorf("round %d: got %d calls and %d postponed polls, want %d and 3", round, got, waiting, maxPolls+1)
			}
			time.Sleep(time.Hour)
		}
	})
}
