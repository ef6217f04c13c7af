package nodelifecycle

import (
	"fmt"
	"maps"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/kubernetes/fake"
	corelisters "k8s.io/client-go/listers/core/v1"
	"k8s.io/client-go/tools/cache"
	"k8s.io/utils/clock"
)

func TestANodeThatAsksIsToldTheGraceOnce(t *testing.T) {
	told := map[string]string{lostAfterAnnotation: "40s"}
	for _, c := range []struct {
		has, want map[string]string
		writes    int
	}{
		{nil, nil, 0},
		{map[string]string{lostAfterAnnotation: ""}, told, 1},
		{map[string]string{lostAfterAnnotation: "1h0m0s"}, told, 1},
		{told, told, 0},
	} {
		n := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n", Annotations: c.has}}
		api := fake.NewClientset(n)
		if err := (&controller{client: api, grace: 40 * time.Second}).tellGrace(t.Context(), n); err != nil {
			t.Fatal(err)
		}
		writes := len(api.Actions())
		got, err := api.CoreV1().Nodes().Get(t.Context(), "n", metav1.GetOptions{})
		if err != nil || !maps.Equal(got.Annotations, c.want) || writes != c.writes {
			t.Errorf("of %v: %v after %d writes: %v", c.has, got.Annotations, writes, err)
		}
	}
}

// walked counts how often all nodes are listed.
type walked struct {
	corelisters.NodeLister
	times int
}

func (w *walked) List(s labels.Selector) ([]*corev1.Node, error) {
	w.times++
	return w.NodeLister.List(s)
}

// TestALookAtOneNodeWalksNotAll: each is looked at twice a minute, which would cost by the square of their number.
func TestALookAtOneNodeWalksNotAll(t *testing.T) {
	store := cache.NewIndexer(cache.MetaNamespaceKeyFunc, nil)
	nodes := &walked{NodeLister: corelisters.NewNodeLister(store)}
	c := &controller{nodes: nodes, clock: clock.RealClock{}, pulse: newPulse(clock.RealClock{}), grace: time.Hour}
	for i := range 10 {
		n := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint(i)}}
		n.Status.Conditions = []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}}
		if err := store.Add(n); err != nil {
			t.Fatal(err)
		}
		c.pulse.node(n)
	}
	c.stale.Store(true)
	for _, name := range store.ListKeys() {
		if _, err := c.reconcile(t.Context(), name); err != nil {
			t.Fatal(err)
		}
	}
	if nodes.times != 1 || c.zones["/"].ready != 10 {
		t.Errorf("all nodes were walked %d times, and counted as %v", nodes.times, c.zones)
	}
}
