package scheduling

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/internal/testsupport/podtabletest"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
	"github.com/tripod-cluster/tripod/scheduling/cluster"
	"github.com/tripod-cluster/tripod/scheduling/plugin"
	"github.com/tripod-cluster/tripod/scheduling/profile"
	"github.com/tripod-cluster/tripod/scheduling/schedtest"
)

// runningPod returns a pod on node 0. Its resize is deferred if it wants more CPUs than it was granted.
func runningPod(name string, priority int32, granted, wanted int, with ...func(*corev1.Pod)) *corev1.Pod {
	p := schedtest.Pod(name, fmt.Sprint(wanted), "1Gi", append(with, schedtest.On("0"), withPriority(priority))...)
	allocated := corev1.ResourceList{"cpu": resource.MustParse(fmt.Sprint(granted)), "memory": resource.MustParse("1Gi")}
	p.Status.ContainerStatuses = []corev1.ContainerStatus{{Name: "c", AllocatedResources: allocated, Resources: &corev1.ResourceRequirements{Requests: allocated}}}
	if wanted > granted {
		p.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodResizePending, Status: corev1.ConditionTrue, Reason: corev1.PodReasonDeferred}}
	}
	return p
}

func withoutResizePreemption(n *corev1.Node) {
	n.Spec.PodPreemptionPolicy = &corev1.NodePodPreemptionPolicy{DisableResizePreemption: []string{"example.com/autoscaler"}}
}

// startResizing starts a scheduler with the gate on. Preempted pods keep terminating until the test removes them.
func startResizing(t *testing.T, objects ...runtime.Object) *rig {
	t.Helper()
	r := startWithGracefulDeletion(t, objects...)
	r.stop()
	r.run(t, profile.Default().WithGates(plugin.Gates{ResizePreemption: true}))
	return r
}

func (r *rig) wantPreempted(t *testing.T, want ...string) {
	t.Helper()
	waitForBackoffs()
	var got []string
	for _, p := range r.pods(t) {
		if p.DeletionTimestamp != nil {
			got = append(got, p.Name)
		}
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		t.Fatalf("got the terminating pods %q, want %q", got, want)
	}
}

func (r *rig) updatePod(t *testing.T, p *corev1.Pod) {
	t.Helper()
	if err := r.client.Tracker().Update(podsResource, p, p.Namespace); err != nil {
		t.Fatal(err)
	}
}

func TestResize_Victims(t *testing.T) {
	node, low := schedtest.Node("0", "4", "8Gi"), runningPod("low", 0, 2, 2)
	protected := map[string]string{"app": "protected"}
	for name, c := range map[string]struct {
		objects []runtime.Object
		want    []string
	}{
		"no room":              {objects: []runtime.Object{node, low, runningPod("p", 1, 2, 3)}, want: []string{"low"}},
		"enough room":          {objects: []runtime.Object{node, low, runningPod("p", 1, 1, 2)}},
		"equal priority":       {objects: []runtime.Object{node, low, runningPod("p", 0, 2, 3)}},
		"larger than the node": {objects: []runtime.Object{node, low, runningPod("p", 1, 2, 5)}},
		"room on another node": {objects: []runtime.Object{node, schedtest.Node("1", "8", "8Gi"), low, runningPod("p", 1, 2, 3)}, want: []string{"low"}},
		"only an unchanged resource is overcommitted": {objects: []runtime.Object{schedtest.Node("0", "4", "1Gi"), low, runningPod("p", 1, 1, 2)}},
		"another resize is not granted yet":           {objects: []runtime.Object{node, runningPod("low", 0, 2, 4), runningPod("p", 1, 1, 2)}},
		"preemptionPolicy Never": {objects: []runtime.Object{node, low, runningPod("p", 1, 2, 3, func(p *corev1.Pod) {
			p.Spec.PreemptionPolicy = new(corev1.PreemptNever)
		})}},
		"another scheduler's pod": {objects: []runtime.Object{node, low, runningPod("p", 1, 2, 3, func(p *corev1.Pod) { p.Spec.SchedulerName = "other" })}},
		"cordoned node without a free pod slot": {want: []string{"low"}, objects: []runtime.Object{
			schedtest.Node("0", "4", "8Gi", func(n *corev1.Node) {
				n.Spec.Unschedulable, n.Status.Allocatable["pods"] = true, resource.MustParse("3")
			}),
			low, runningPod("idle", 0, 0, 0), runningPod("p", 1, 2, 3),
		}},
		"disruption budget": {want: []string{"middle"}, objects: []runtime.Object{
			node, runningPod("low", 0, 1, 1, schedtest.Labels(protected)), runningPod("middle", 1, 1, 1), runningPod("p", 2, 2, 3),
			&policyv1.PodDisruptionBudget{
				ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "budget"},
				Spec:       policyv1.PodDisruptionBudgetSpec{Selector: &metav1.LabelSelector{MatchLabels: protected}},
			},
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := startResizing(t, c.objects...)
				r.wantPreempted(t, c.want...)
				if status := r.pod(t, "p").Status; status.NominatedNodeName != "" || len(status.Conditions) != 1 {
					t.Errorf("got the status %+v, want it unchanged", status)
				}
				if got := r.gauge(t, "scheduler_pending_pods", "unschedulable"); got != 0 {
					t.Errorf("got %v unschedulable pods, want 0", got)
				}
			})
		})
	}
}

func TestResize_NoPreemptionWithoutGate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		startWithGracefulDeletion(t, schedtest.Node("0", "4", "8Gi"), runningPod("low", 0, 2, 2), runningPod("p", 1, 2, 3)).wantPreempted(t)
	})
}

func TestResize_NoPreemptionIfProfileDisablesIt(t *testing.T) {
	for _, name := range []string{"DeferredPodScheduling", "DefaultPreemption"} {
		profiles, err := profile.Load([]byte(`{apiVersion: kubescheduler.config.k8s.io/v1, kind: KubeSchedulerConfiguration,
  profiles: [{plugins: {multiPoint: {disabled: [{name: ` + name + `}]}}}]}`))
		if err != nil {
			t.Fatal(err)
		}
		synctest.Test(t, func(t *testing.T) {
			r := startWithGracefulDeletion(t, schedtest.Node("0", "4", "8Gi"), runningPod("low", 0, 2, 2), runningPod("p", 1, 2, 3))
			r.stop()
			r.run(t, profiles.WithGates(plugin.Gates{ResizePreemption: true}))
			r.wantPreempted(t)
		})
	}
}

func TestResize_PreemptsWhenNodePolicyIsRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startResizing(t, schedtest.Node("0", "4", "8Gi", withoutResizePreemption), runningPod("low", 0, 2, 2), runningPod("p", 1, 2, 3))
		r.wantPreempted(t)
		if _, err := r.client.CoreV1().Nodes().Update(t.Context(), schedtest.Node("0", "4", "8Gi"), metav1.UpdateOptions{}); err != nil {
			t.Fatal(err)
		}
		r.wantPreempted(t, "low")
	})
}

// Two resizes want the one CPU that a victim frees. Nothing else is preempted until the node has given it to one of them.
func TestResize_PreemptsAgainAfterAnotherResizeTookTheRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startResizing(t, schedtest.Node("0", "4", "8Gi"),
			runningPod("lowest", 0, 1, 1), runningPod("low", 1, 1, 1), runningPod("first", 2, 1, 1), runningPod("second", 2, 1, 1))
		r.wantPreempted(t)
		r.updatePod(t, runningPod("first", 2, 1, 2))
		r.updatePod(t, runningPod("second", 2, 1, 2))
		r.wantPreempted(t, "lowest")
		r.removePod(t, "lowest")
		r.wantPreempted(t)
		r.updatePod(t, runningPod("first", 2, 2, 2))
		r.wantPreempted(t, "low")
		r.removePod(t, "low")
		r.updatePod(t, runningPod("second", 2, 2, 2))
		r.wantPreempted(t)
		r.Scheduler.mu.Lock()
		defer r.Scheduler.mu.Unlock()
		if pods, folds := len(r.queue.byUID), len(r.queue.folds); pods+folds != 0 {
			t.Errorf("got %d pods and %d folds in the queue, want none", pods, folds)
		}
	})
}

func TestResize_WaitsForTerminatingVictims(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startResizing(t, schedtest.Node("0", "4", "8Gi"), runningPod("lowest", 0, 1, 1), runningPod("low", 1, 1, 1), runningPod("p", 2, 2, 3))
		r.wantPreempted(t, "lowest")
		r.updatePod(t, runningPod("p", 2, 2, 4))
		r.wantPreempted(t, "lowest")
		r.removePod(t, "lowest")
		r.wantPreempted(t, "low")
	})
}

func TestProperty_ResizePreemptsOnlyWhatItNeeds(t *testing.T) {
	const nodeCPUs = 4 // as in stoppedScheduler
	property.Check(t, 200, func(rt *rapid.T) {
		s, table := stoppedScheduler(t, 1, rapid.Bool().Draw(rt, "pod table")), new(podtabletest.Table)
		priority, own := rapid.Int32Range(0, 3).Draw(rt, "priority"), rapid.IntRange(0, 2).Draw(rt, "granted")
		growth := rapid.IntRange(1, 3).Draw(rt, "growth")
		resizing := runningPod("p", priority, own, own+growth)
		s.setPod(nil, table.Row(resizing))
		free, preemptible, granted := nodeCPUs-own, 0, map[string]int{}
		for i := range rapid.IntRange(0, 5).Draw(rt, "pods") {
			name, cpus := fmt.Sprint("other", i), rapid.IntRange(0, min(free, 2)).Draw(rt, "cpus")
			other := runningPod(name, rapid.Int32Range(0, 3).Draw(rt, "priority"), cpus, cpus+rapid.IntRange(0, 1).Draw(rt, "growth"))
			s.setPod(nil, table.Row(other))
			free, granted[name] = free-cpus, cpus
			if *other.Spec.Priority < priority {
				preemptible += cpus
			}
		}

		probe := schedtest.Pod("probe", "2", "", withPriority(2))
		before := placements(s, probe)
		victims, refusal := s.engine.PreemptForResize(cluster.NewPod(resizing), s.cfg.Profiles.Profiles[0])
		if after := placements(s, probe); !slices.Equal(after, before) {
			rt.Fatalf("the decision changed the cluster: got %q, want %q", after, before)
		}
		lacking := growth - free
		if (refusal != nil) != (lacking > 0) || (victims != nil) != (lacking > 0 && lacking <= preemptible) {
			rt.Fatalf("got the victims %v and the refusal %v, with %d CPUs lacking and %d preemptible", victims, refusal, lacking, preemptible)
		}
		if victims == nil {
			return
		}
		for _, victim := range victims.Pods {
			lacking -= granted[victim.Meta().GetName()]
		}
		for _, victim := range victims.Pods {
			if name := victim.Meta().GetName(); victim.Priority >= priority || lacking+granted[name] <= 0 {
				rt.Fatalf("pod %s is preempted, although it is not needed or its priority is not lower", name)
			}
		}
		if lacking > 0 {
			rt.Fatalf("%d CPUs are still lacking without the victims", lacking)
		}
	})
}
