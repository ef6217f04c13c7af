package warmcache

import (
	"log/slog"
	"testing"
	"testing/synctest"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	clienttesting "k8s.io/client-go/testing"
	"k8s.io/client-go/tools/record"

	"github.com/tripod-cluster/tripod/scheduling"
	"github.com/tripod-cluster/tripod/scheduling/schedtest"
)

// startScheduler runs a scheduler on the view, and returns the nodes to which it binds pods.
func (f *fixture) startScheduler(t testing.TB, view *View) <-chan string {
	t.Helper()
	bound := make(chan string, 10)
	f.client.Lock() // The informers are running, and PrependReactor does not lock.
	f.client.PrependReactor("create", "pods", func(action clienttesting.Action) (bool, runtime.Object, error) {
		bound <- action.(clienttesting.CreateAction).GetObject().(*corev1.Binding).Target.Name
		return true, nil, nil
	})
	f.client.Unlock()
	s, err := scheduling.New(scheduling.Config{Client: f.client, Informers: view, Recorder: &record.FakeRecorder{}, Log: slog.New(slog.DiscardHandler)})
	noError(t, err)
	go func() {
		if err := s.Run(view.ctx); err != nil {
			t.Error(err)
		}
	}()
	return bound
}

func TestScheduler_SeesTheLastBindingOfThePreviousLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, schedtest.Node("large", "8", "8Gi"), schedtest.Node("small", "1", "1Gi"), schedtest.Pod("pending", "1", "1Gi"))
		view, _ := f.newView(t)
		bound := f.startScheduler(t, view)
		settle()
		requests := len(f.client.Actions())
		last := f.commit(schedtest.Pod("last", "8", "8Gi", schedtest.On("large")))
		noError(t, view.Open())
		settle()
		if got := f.client.Actions()[requests:]; len(got) > 0 || len(bound) > 0 {
			t.Fatalf("got %d bindings and the requests %v before the cache caught up, want none; is a type missing from warmTypes?", len(bound), got)
		}
		f.podWatch.Add(last)
		if got := <-bound; got != "small" {
			t.Errorf("got node %s, want small", got)
		}
	})
}
