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

func TestGraceAnnotation_WrittenOnceOnRequest(t *testing.T) {
	annotated := map[string]string{lostAfterAnnotation: "40s"}
	for _, c := range []struct {
		has, want map[string]string
		writes    int
	}{
		{nil, nil, 0},
		{map[string]string{lostAfterAnnotation: ""}, annotated, 1},
		{map[string]string{lostAfterAnnotation: "1h0m0s"}, annotated, 1},
		{annotated, annotated, 0},
	} {
		n := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n", Annotations: c.has}}
		api := fake.NewClientset(n)
		if err := (&controller{client: api, grace: 40 * time.Second}).tellGrace(t.Context(), n); err != nil {
			t.Fatal(err)
		}
		writes := len(api.Actions())
		got, err := api.CoreV1().Nodes().Get(t.Context(), "n", metav1.GetOptions{})
		if err != nil || !maps.Equal(got.Annotations, c.want) || writes != c.writes {
			t.Errorf("annotations %v: got %v after %d writes (%v), want %v after %d", c.has, got.Annotations, writes, err, c.want, c.writes)
		}
	}
}

// countingLister counts how often all nodes are listed.
type countingLister struct {
	corelisters.NodeLister
	calls int
}

func (w *countingLister) List(s labels.Selector) ([]*corev1.Node, error) {
	w.calls++
	return w.NodeLister.List(s)
}

// Each node is reconciled twice a minute, so listing all nodes each time would have quadratic cost.
func TestReconcile_DoesNotListAllNodesEachTime(t *testing.T) {
	store := cache.NewIndexer(cache.MetaNamespaceKeyFunc, nil)
	nodes := &countingLister{NodeLister: corelisters.NewNodeLister(store)}
	c := &controller{nodes: nodes, clock: clock.RealClock{}, pulse: newPulse(clock.RealClock{}), grace: time.Hour}
	c.detector = &failureDetector{Liveness: leasesOnly}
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
	if nodes.calls != 1 || c.zones["/"].ready != 10 {
		t.Errorf("got %d lists of all nodes and zones %v, want 1 list and 10 ready nodes", nodes.calls, c.zones)
	}
}
