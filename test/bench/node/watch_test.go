//go:build cluster

package node

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/tools/cache"
	watchtools "k8s.io/client-go/tools/watch"
)

// podWatcher records when each pod of a namespace first reached each state.
type podWatcher struct {
	mu         sync.Mutex
	timesByPod map[string]podStateTimes
	watchEnded bool
}

type podStateTimes struct {
	bound, running, ready, gone time.Time
	failureMessage              string
}

// watchPods watches the pods of a namespace until the subtest ends.
func (r *benchFixture) watchPods(t *testing.T, ns string) *podWatcher {
	t.Helper()
	now, err := r.client.CoreV1().Pods(ns).List(t.Context(), metav1.ListOptions{})
	if err != nil {
		t.Fatal(err)
	}
	// The API server eventually closes every watch, so use one that resumes.
	events, err := watchtools.NewRetryWatcherWithContext(t.Context(), now.ResourceVersion, &cache.ListWatch{WatchFuncWithContext: r.client.CoreV1().Pods(ns).Watch})
	if err != nil {
		t.Fatal(err)
	}
	w := &podWatcher{timesByPod: map[string]podStateTimes{}}
	go func() {
		for e := range events.ResultChan() {
			if p, is := e.Object.(*corev1.Pod); is {
				w.record(p, e.Type == watch.Deleted, time.Now())
			}
		}
		w.mu.Lock()
		defer w.mu.Unlock()
		w.watchEnded = true
	}()
	return w
}

func (w *podWatcher) record(p *corev1.Pod, gone bool, now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := w.timesByPod[p.Name]
	if s.bound.IsZero() && p.Spec.NodeName != "" {
		s.bound = now
	}
	if s.running.IsZero() && p.Status.Phase == corev1.PodRunning {
		s.running = now
	}
	for _, c := range p.Status.Conditions {
		if s.ready.IsZero() && c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue {
			s.ready = now
		}
	}
	if gone {
		s.gone = now
	}
	if p.Status.Phase == corev1.PodFailed && p.DeletionTimestamp == nil {
		s.failureMessage = fmt.Sprintf("pod %s failed: %s %s", p.Name, p.Status.Reason, p.Status.Message)
	}
	w.timesByPod[p.Name] = s
}

// awaitPodState waits until the pod's timestamp selected by when is set.
func (w *podWatcher) awaitPodState(t *testing.T, pod, what string, when func(podStateTimes) time.Time) podStateTimes {
	t.Helper()
	var s podStateTimes
	eventually(t, "pod "+pod+" "+what, func() error {
		w.mu.Lock()
		defer w.mu.Unlock()
		s = w.timesByPod[pod]
		switch {
		case s.failureMessage != "":
			t.Fatal(s.failureMessage)
		case w.watchEnded:
			t.Fatal("the watch ended")
		case when(s).IsZero():
			return errors.New("not yet")
		}
		return nil
	})
	return s
}
