//go:build system

package scheduling

import (
	"context"
	"fmt"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	schedulingv1 "k8s.io/api/scheduling/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/test/harness/plane"
)

// workload is one kind of pods, and what happens beside them.
type workload struct {
	name, says string
	// shape makes of an ordinary pod number i of the load.
	shape func(i int, p *corev1.Pod)
	// most bounds the number of pods by that of the nodes; nil: no bound.
	most func(nodes, pods int) int
	// before fills the nodes; the namespace is emptied afterwards.
	before func(t *testing.T, r *rig, ns string)
	// beside runs while the backlog is placed, until ctx ends.
	beside func(ctx context.Context, r *rig, ns string, pods int) error
}

// loads are those of upstream's scheduler_perf, in kind.
var loads = []workload{
	{name: "plain", says: "plain pods", shape: func(int, *corev1.Pod) {}},
	{name: "spread", says: "pods spread over zones", shape: func(_ int, p *corev1.Pod) {
		p.Spec.TopologySpreadConstraints = []corev1.TopologySpreadConstraint{{MaxSkew: 5, TopologyKey: corev1.LabelTopologyZone, WhenUnsatisfiable: corev1.DoNotSchedule, LabelSelector: same(p)}}
	}},
	{name: "antiaffinity", says: "20 groups of pods, each at most once on a node", shape: func(i int, p *corev1.Pod) {
		p.Labels["group"] = fmt.Sprint(i % groups)
		p.Spec.Affinity = &corev1.Affinity{PodAntiAffinity: &corev1.PodAntiAffinity{RequiredDuringSchedulingIgnoredDuringExecution: []corev1.PodAffinityTerm{
			{TopologyKey: corev1.LabelHostname, LabelSelector: &metav1.LabelSelector{MatchLabels: map[string]string{"group": p.Labels["group"]}}}}}}
	}, most: func(nodes, pods int) int { return min(pods, groups*nodes/2) }},
	{name: "preferred", says: "pods that prefer each other's node", shape: func(_ int, p *corev1.Pod) {
		p.Spec.Affinity = &corev1.Affinity{PodAffinity: &corev1.PodAffinity{PreferredDuringSchedulingIgnoredDuringExecution: []corev1.WeightedPodAffinityTerm{
			{Weight: 1, PodAffinityTerm: corev1.PodAffinityTerm{TopologyKey: corev1.LabelHostname, LabelSelector: same(p)}}}}}
	}},
	{name: "shapes", says: "pods each of its own size", shape: func(i int, p *corev1.Pod) {
		request(p, resource.NewMilliQuantity(int64(10+i%100), resource.DecimalSI), resource.NewQuantity(int64(64+i/100)<<20, resource.BinarySI))
	}},
	{name: "preemption", says: "pods that each have to evict one", shape: func(_ int, p *corev1.Pod) {
		p.Spec.PriorityClassName = important
		large(p)
	}, most: func(nodes, pods int) int { return min(pods, nodes/2) }, before: fill},
	{name: "churn", says: "pods of which every tenth waits at a gate, while nodes and pods change", shape: func(i int, p *corev1.Pod) {
		if i%gated == 0 {
			p.Spec.SchedulingGates = []corev1.PodSchedulingGate{{Name: "bench.example/gate"}}
		}
	}, beside: churn},
}

const (
	groups    = 20
	gated     = 10
	important = "bench-important"
)

// same selects the pods of plane's.
func same(p *corev1.Pod) *metav1.LabelSelector {
	return &metav1.LabelSelector{MatchLabels: plane.Labels()}
}

func request(p *corev1.Pod, cpu, memory *resource.Quantity) {
	p.Spec.Containers[0].Resources.Requests = corev1.ResourceList{corev1.ResourceCPU: *cpu, corev1.ResourceMemory: *memory}
}

// large has a pod ask for more than half of a node.
func large(p *corev1.Pod) {
	request(p, resource.NewQuantity(3, resource.DecimalSI), resource.NewQuantity(500<<20, resource.BinarySI))
}

// fill puts one large pod without priority on every node.
func fill(t *testing.T, r *rig, ns string) {
	t.Helper()
	_, err := r.client.SchedulingV1().PriorityClasses().Create(t.Context(), &schedulingv1.PriorityClass{ObjectMeta: metav1.ObjectMeta{Name: important}, Value: 1000}, metav1.CreateOptions{})
	if err != nil && !apierrors.IsAlreadyExists(err) {
		t.Fatal(err)
	}
	plane.Each(t, r.Nodes, func(ctx context.Context, i int) error {
		p := plane.Pod(plane.NodeName(i))
		p.Spec.NodeName = plane.NodeName(i)
		large(p)
		_, err := r.client.CoreV1().Pods(ns).Create(ctx, p, metav1.CreateOptions{})
		return err
	})
}

// churn opens the gates one after the other, and each time changes a node's label and removes a pod that is on a node.
func churn(ctx context.Context, r *rig, ns string, pods int) error {
	open := []byte(`{"spec":{"schedulingGates":null}}`)
	for i := 0; i < pods; i += gated {
		if _, err := r.client.CoreV1().Pods(ns).Patch(ctx, podName(i), types.MergePatchType, open, metav1.PatchOptions{}); err != nil {
			return fmt.Errorf("open a gate: %w", err)
		}
		label := fmt.Appendf(nil, `{"metadata":{"labels":{"bench":"%d"}}}`, time.Now().UnixNano())
		if _, err := r.client.CoreV1().Nodes().Patch(ctx, plane.NodeName(i%r.Nodes), types.MergePatchType, label, metav1.PatchOptions{}); err != nil {
			return fmt.Errorf("change a node: %w", err)
		}
		other := plane.Pod(fmt.Sprintf("other-%05d", i))
		other.Spec.NodeName = plane.NodeName(i % r.Nodes)
		if _, err := r.client.CoreV1().Pods(ns).Create(ctx, other, metav1.CreateOptions{}); err != nil {
			return fmt.Errorf("add another pod: %w", err)
		}
		if err := r.client.CoreV1().Pods(ns).Delete(ctx, other.Name, metav1.DeleteOptions{}); err != nil {
			return fmt.Errorf("remove another pod: %w", err)
		}
	}
	return nil
}
