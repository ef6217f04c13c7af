package namespace

import (
	"sync/atomic"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	discoveryfake "k8s.io/client-go/discovery/fake"
	metadatafake "k8s.io/client-go/metadata/fake"
	clienttesting "k8s.io/client-go/testing"

	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/controllers/runtime/runtimetest"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

func terminatingNamespace(name string) *corev1.Namespace {
	return &corev1.Namespace{
		ObjectMeta: metav1.ObjectMeta{Name: name, UID: "first", DeletionTimestamp: new(metav1.Now())},
		Spec:       corev1.NamespaceSpec{Finalizers: []corev1.FinalizerName{corev1.FinalizerKubernetes}},
		Status:     corev1.NamespaceStatus{Phase: corev1.NamespaceTerminating},
	}
}

// delayRecordingQueue records the delay of the latest key, and -1 for a key without one.
type delayRecordingQueue struct{ delay atomic.Int64 }

func (q *delayRecordingQueue) Add(string)                         { q.delay.Store(-1) }
func (q *delayRecordingQueue) AddAfter(_ string, d time.Duration) { q.delay.Store(int64(d)) }

func TestDeletion_StartsAfterFiveSeconds(t *testing.T) {
	c := runtimetest.New(t, terminatingNamespace("shop"))
	c.Clock = runtimetest.NewClock(time.Now())
	ctl, err := New(c.Deps(), &delayRecordingQueue{}, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := ctl.Reconcile(t.Context(), "shop"); err != nil || got != 5*time.Second {
		t.Errorf("got a delay of %v and the error %v, want 5s", got, err)
	}
}

func TestDeletion_IsQueuedAtOnceAndLaterChangesWithADelay(t *testing.T) {
	ns := terminatingNamespace("shop")
	c, q := runtimetest.New(t, ns), &delayRecordingQueue{}
	c.Run(t, map[string]runtime.Builder{"namespace": func(runtime.Queue) (runtime.Controller, error) { return New(c.Deps(), q, nil, nil) }})
	if got := q.delay.Load(); got != -1 {
		t.Errorf("got a delay of %v, want none", time.Duration(got))
	}
	ns.Status.Conditions = []corev1.NamespaceCondition{{Type: corev1.NamespaceContentRemaining}}
	if _, err := c.CoreV1().Namespaces().UpdateStatus(t.Context(), ns, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	poll.UntilEqual(t, runtimetest.Timeout, "the delay after a new condition", int64(5*time.Second), q.delay.Load)
}

func TestDeletion_KeepsRecreatedNamespaceWithSameName(t *testing.T) {
	c := runtimetest.New(t, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "shop", UID: "second"}})
	scheme := metadatafake.NewTestScheme()
	if err := metav1.AddMetaToScheme(scheme); err != nil {
		t.Fatal(err)
	}
	content := metadatafake.NewSimpleMetadataClient(scheme, object("Secret", "shop", "keys"))
	ctl, err := New(c.Deps(), &delayRecordingQueue{}, content, &discoveryfake.FakeDiscovery{Fake: &clienttesting.Fake{Resources: []*metav1.APIResourceList{
		{GroupVersion: "v1", APIResources: []metav1.APIResource{{Name: "secrets", Kind: "Secret", Namespaced: true, Verbs: metav1.Verbs{"delete", "list"}}}},
	}}})
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Informers.Core().V1().Namespaces().Informer().GetStore().Add(terminatingNamespace("shop")); err != nil { // a cache that lags
		t.Fatal(err)
	}
	if _, err := ctl.Reconcile(t.Context(), "shop"); err != nil {
		t.Error(err)
	}
	if _, err := content.Resource(secrets).Namespace("shop").Get(t.Context(), "keys", metav1.GetOptions{}); err != nil {
		t.Errorf("the new namespace has lost its Secret: %v", err)
	}
}
