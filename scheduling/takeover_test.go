package scheduling

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/fake"
	typedcorev1 "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/tools/record"

	"github.com/tripod-cluster/tripod/internal/kube/podtable"
	"github.com/tripod-cluster/tripod/scheduling/schedtest"
)

// noQuorumClient never answers a binding.
type (
	noQuorumClient struct{ kubernetes.Interface }
	noQuorumCore   struct{ typedcorev1.CoreV1Interface }
	noQuorumPods   struct{ typedcorev1.PodInterface }
)

func (c noQuorumClient) CoreV1() typedcorev1.CoreV1Interface {
	return noQuorumCore{c.Interface.CoreV1()}
}

func (c noQuorumCore) Pods(namespace string) typedcorev1.PodInterface {
	return noQuorumPods{c.CoreV1Interface.Pods(namespace)}
}

func (noQuorumPods) Bind(ctx context.Context, _ *corev1.Binding, _ metav1.CreateOptions) error {
	<-ctx.Done()
	return ctx.Err()
}

func TestRun_StopsWhileABindingHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := fake.NewSimpleClientset(schedtest.Node("a", "1", "1Gi"), schedtest.Pod("p", "1", "1Gi"))
		s, err := New(Config{Client: noQuorumClient{client}, Informers: informers.NewSharedInformerFactory(client, 0), Recorder: &record.FakeRecorder{}})
		if err != nil {
			t.Fatal(err)
		}
		end := time.Now().Add(time.Second)
		ctx, cancel := context.WithDeadline(t.Context(), end)
		defer cancel()
		if err := s.Run(ctx); err != nil || time.Since(end) != stopGrace {
			t.Errorf("Run returned %v at %v after the end of the term, want nil at %v", err, time.Since(end), stopGrace)
		}
	})
}

func TestAwaitIdle_WaitsForBindings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := fake.NewSimpleClientset(schedtest.Node("a", "1", "1Gi"), schedtest.Pod("p", "1", "1Gi"))
		s, err := New(Config{Client: noQuorumClient{client}, Informers: informers.NewSharedInformerFactory(client, 0), Recorder: &record.FakeRecorder{}})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		stopped := make(chan error)
		go func() { stopped <- s.Run(ctx) }()
		began := time.Now()
		s.AwaitIdle(ctx)
		if got := time.Since(began).Round(time.Second); got != bindTimeout {
			t.Errorf("got an idle scheduler after %v, want it when the binding fails after %v", got, bindTimeout)
		}
		cancel()
		if err := <-stopped; err != nil {
			t.Error(err)
		}
	})
}

func TestSetPod_StatusChangeReleasesTheOldVersion(t *testing.T) {
	client := fake.NewSimpleClientset()
	s, err := New(Config{Client: client, Informers: informers.NewSharedInformerFactory(client, 0)})
	if err != nil {
		t.Fatal(err)
	}
	s.setNode(nil, schedtest.Node("a", "1", "1Gi"))
	old := schedtest.Pod("p", "1", "1Gi", schedtest.On("a"))
	running := old.DeepCopy()
	running.Status.PodIP = "10.0.0.1"
	s.setPod(nil, podtable.FromPod(old))
	s.setPod(podtable.FromPod(old), podtable.FromPod(running))
	cached, node := s.cluster.Lookup(old.UID)
	if cached.Pod != running {
		t.Error("the cache holds the old version, want the new one")
	}
	if s.removePod(podtable.FromPod(running)); node.Requested.MilliCPU != 0 {
		t.Errorf("got %dm requested after the deletion, want 0", node.Requested.MilliCPU)
	}
}
