package tainteviction

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/controllers/runtime/runtimetest"
)

func unreachableNode(node string, ago time.Duration, now time.Time) *corev1.Node {
	added := metav1.NewTime(now.Add(-ago))
	return &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: node}, Spec: corev1.NodeSpec{Taints: []corev1.Taint{
		{Key: corev1.TaintNodeUnreachable, Effect: corev1.TaintEffectNoExecute, TimeAdded: &added},
	}}}
}

func pod(name, node string, tolerates ...int64) *corev1.Pod {
	p := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: name, Namespace: "default"}, Spec: corev1.PodSpec{NodeName: node}}
	for _, s := range tolerates {
		p.Spec.Tolerations = append(p.Spec.Tolerations, corev1.Toleration{Operator: corev1.TolerationOpExists, Effect: corev1.TaintEffectNoExecute, TolerationSeconds: &s})
	}
	return p
}

// The whole cluster was off for an hour, or the new leader's clock is an hour ahead. The node is healthy and reports so
// shortly. No pod may be evicted before or after that report.
func TestEviction_OldTaintAfterRestartKeepsPods(t *testing.T) {
	now := time.Now().Truncate(time.Second)
	for _, ago := range []time.Duration{time.Hour, 60 * 24 * time.Hour, -time.Hour} {
		c := runtimetest.New(t, unreachableNode("n", ago, now), pod("default", "n", 300), pod("hasty", "n", 5), pod("bare", "n"))
		clock := runtimetest.NewClock(now)
		c.Clock = clock
		c.Run(t, map[string]runtime.Builder{"tainteviction": func(q runtime.Queue) (runtime.Controller, error) { return New(c.Deps(), q, 40*time.Second) }})
		c.Settle(t)
		checkPods := func(want ...string) {
			t.Helper()
			l, err := c.CoreV1().Pods("default").List(t.Context(), metav1.ListOptions{})
			if err != nil || len(l.Items) != len(want) {
				t.Fatalf("tainted %s ago: %d pods are left, want %v (%v)", ago, len(l.Items), want, err)
			}
		}
		checkPods("default", "hasty", "bare")
		n, err := c.CoreV1().Nodes().Get(t.Context(), "n", metav1.GetOptions{})
		if err != nil {
			t.Fatal(err)
		}
		n.Spec.Taints = nil
		if _, err := c.CoreV1().Nodes().Update(t.Context(), n, metav1.UpdateOptions{}); err != nil {
			t.Fatal(err)
		}
		c.Settle(t)
		clock.Step(time.Hour)
		c.Settle(t)
		checkPods("default", "hasty", "bare")
	}
}

// The test calls Reconcile directly over the lifetime of a taint.
func TestEviction_TolerationPeriod(t *testing.T) {
	now := time.Now().Truncate(time.Second)
	node, a := unreachableNode("n", time.Hour, now), pod("a", "n", 300)
	c := runtimetest.New(t, node, a)
	clock := runtimetest.NewClock(now)
	c.Clock = clock
	nodes, pods := c.Informers.Core().V1().Nodes(), c.Informers.Core().V1().Pods()
	for _, o := range []struct {
		add func(any) error
		obj any
	}{{nodes.Informer().GetStore().Add, node}, {pods.Informer().GetStore().Add, a}} {
		if err := o.add(o.obj); err != nil {
			t.Fatal(err)
		}
	}
	ctl, err := New(c.Deps(), discardQueue{}, 40*time.Second)
	if err != nil {
		t.Fatal(err)
	}
	checkRequeue := func(want time.Duration) {
		t.Helper()
		if got, err := ctl.Reconcile(t.Context(), "default/a"); err != nil || got != want {
			t.Fatalf("got a requeue after %s, %v; want %s", got, err, want)
		}
	}
	checkRequeue(300 * time.Second)
	clock.Step(100 * time.Second)
	checkRequeue(200 * time.Second)
	// Adding the taint again restarts the toleration period.
	if err := nodes.Informer().GetStore().Update(unreachableNode("n", 0, clock.Now())); err != nil {
		t.Fatal(err)
	}
	checkRequeue(300 * time.Second)
	// The node becomes NotReady and then unreachable again. That does not restart the period.
	for _, key := range []string{corev1.TaintNodeNotReady, corev1.TaintNodeUnreachable} {
		clock.Step(100 * time.Second)
		n := unreachableNode("n", 0, clock.Now())
		n.Spec.Taints[0].Key = key
		if err := nodes.Informer().GetStore().Update(n); err != nil {
			t.Fatal(err)
		}
		checkRequeue(map[string]time.Duration{corev1.TaintNodeNotReady: 200, corev1.TaintNodeUnreachable: 100}[key] * time.Second)
	}
	clock.Step(100 * time.Second)
	checkRequeue(0)
	if _, err := c.CoreV1().Pods("default").Get(t.Context(), "a", metav1.GetOptions{}); !apierrors.IsNotFound(err) {
		t.Errorf("get the pod after its toleration expired: got %v, want NotFound", err)
	}
}

type discardQueue struct{}

func (discardQueue) Add(string)                     {}
func (discardQueue) AddAfter(string, time.Duration) {}

func TestEviction_FollowsAShortenedToleration(t *testing.T) {
	n := unreachableNode("n", 0, time.Now())
	n.Spec.Taints[0].Key = "maintenance"
	c := runtimetest.New(t, n, pod("p", "n", 3600))
	c.Run(t, map[string]runtime.Builder{"tainteviction": func(q runtime.Queue) (runtime.Controller, error) { return New(c.Deps(), q, 40*time.Second) }})
	c.Settle(t)
	p, err := c.CoreV1().Pods("default").Get(t.Context(), "p", metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	p.Spec.Tolerations[0].TolerationSeconds = new(int64(0))
	if _, err := c.CoreV1().Pods("default").Update(t.Context(), p, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	runtimetest.Eventually(t, func() string {
		if _, err := c.CoreV1().Pods("default").Get(t.Context(), "p", metav1.GetOptions{}); !apierrors.IsNotFound(err) {
			return "the pod is not evicted"
		}
		return ""
	})
}

func TestEviction_MarksATerminatingPodOnce(t *testing.T) {
	node := &corev1.Node{Name: "n", Spec: corev1.NodeSpec{Taints: []corev1.Taint{{Key: "broken", Effect: corev1.TaintEffectNoExecute}}}}
	deleted, evicted := pod("deleted", "n"), pod("evicted", "n")
	deleted.DeletionTimestamp, evicted.DeletionTimestamp = new(metav1.Now()), new(metav1.Now())
	evicted.Status.Conditions = []corev1.PodCondition{{Type: corev1.DisruptionTarget, Status: corev1.ConditionTrue, Reason: "EvictionByEvictionAPI"}}
	c := runtimetest.New(t, node, deleted, evicted)
	c.Run(t, map[string]runtime.Builder{"tainteviction": func(q runtime.Queue) (runtime.Controller, error) { return New(c.Deps(), q, time.Minute) }})
	c.Settle(t)
	for name, want := range map[string]string{"deleted": "DeletionByTaintManager", "evicted": "EvictionByEvictionAPI"} {
		got, err := c.CoreV1().Pods("default").Get(t.Context(), name, metav1.GetOptions{})
		if err != nil {
			t.Fatal(err)
		}
		if conditions := got.Status.Conditions; len(conditions) != 1 || conditions[0].Reason != want {
			t.Errorf("pod %s: got the conditions %v, want one with the reason %s", name, conditions, want)
		}
	}
}
