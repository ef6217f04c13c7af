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
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/tripod-cluster/tripod/test/bench/figure"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// benchPodLatency measures pod startup and deletion latency.
func benchPodLatency(t *testing.T, r *benchFixture) []figure.Figure {
	ns := r.createNamespace(t)
	w := r.watchPods(t, ns)
	var figures []figure.Figure
	for i, c := range []struct {
		how          string
		rounds, each int
		probed       bool
	}{
		{fmt.Sprintf("%d one by one", r.sequentialPods), r.sequentialPods, 1, false},
		{fmt.Sprintf("%d one by one with a readiness probe", r.podsWithProbe), r.podsWithProbe, 1, true},
		{fmt.Sprintf("%d at once", r.podsPerNode), 1, r.podsPerNode, false},
	} {
		all, spent := make([][]podTimings, len(r.nodes)), make([]time.Duration, len(r.nodes))
		for round := range c.rounds {
			for k, n := range r.nodes {
				before := n.agentCPUTime(t)
				names := numberedNames(fmt.Sprintf("%s-%d-%d", n.agentName, i, round), c.each)
				timings := r.createPods(t, w, n, ns, c.probed, names)
				r.deletePods(t, w, ns, timings)
				all[k] = append(all[k], timings...)
				spent[k] += n.agentCPUTime(t) - before
			}
		}
		figures = append(figures, quantiles("create to Running, "+c.how, all, func(l podTimings) time.Duration { return l.running })...)
		figures = append(figures, quantiles("create to Ready, "+c.how, all, func(l podTimings) time.Duration { return l.ready })...)
		if c.probed {
			continue
		}
		figures = append(figures, quantiles("delete to gone, "+c.how, all, func(l podTimings) time.Duration { return l.gone })...)
		figures = append(figures, lowerIsBetter("agents' processor time for a pod's start and end, "+c.how, "ms", spent,
			func(d time.Duration) float64 { return figure.Milliseconds(d) / float64(c.rounds*c.each) }))
	}
	return figures
}

// podTimings holds a pod's latencies: running and ready from its create request, gone from its delete request.
type podTimings struct {
	name                 string
	running, ready, gone time.Duration
}

func numberedNames(prefix string, n int) []string {
	names := make([]string, n)
	for i := range names {
		names[i] = fmt.Sprintf("%s-%03d", prefix, i)
	}
	return names
}

// serverPod returns a pod with default settings whose process exits on SIGTERM.
func serverPod(n node, name string, probed bool) *corev1.Pod {
	c := corev1.Container{Name: "c", Image: "tripod.local/web:1"}
	if probed {
		c.Env = []corev1.EnvVar{{Name: "START_DELAY", Value: "0.5"}}
		c.ReadinessProbe = &corev1.Probe{ProbeHandler: corev1.ProbeHandler{HTTPGet: &corev1.HTTPGetAction{Path: "/healthz", Port: intstr.FromInt32(8080)}}}
	}
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: corev1.PodSpec{Containers: []corev1.Container{c}}}
	n.pinPodToNode(&pod.Spec)
	return pod
}

// createPods creates pods at once, and returns when all of them are ready.
func (r *benchFixture) createPods(t *testing.T, w *podWatcher, n node, ns string, probed bool, names []string) []podTimings {
	t.Helper()
	began := runConcurrently(t, len(names), func(i int) error {
		_, err := r.client.CoreV1().Pods(ns).Create(t.Context(), serverPod(n, names[i], probed), metav1.CreateOptions{})
		return err
	})
	timings := make([]podTimings, len(names))
	for i, name := range names {
		s := w.awaitPodState(t, name, "is ready", func(s podStateTimes) time.Time { return s.ready })
		timings[i] = podTimings{name: name, running: s.running.Sub(began), ready: s.ready.Sub(began)}
	}
	return timings
}

// deletePods deletes pods concurrently with their grace period, and returns when all are gone from the API.
func (r *benchFixture) deletePods(t *testing.T, w *podWatcher, ns string, timings []podTimings) {
	t.Helper()
	began := runConcurrently(t, len(timings), func(i int) error {
		return r.client.CoreV1().Pods(ns).Delete(t.Context(), timings[i].name, metav1.DeleteOptions{})
	})
	for i, l := range timings {
		timings[i].gone = w.awaitPodState(t, l.name, "is gone", func(s podStateTimes) time.Time { return s.gone }).gone.Sub(began)
	}
}

// runConcurrently makes n concurrent requests and returns their start time.
func runConcurrently(t *testing.T, n int, request func(i int) error) time.Time {
	t.Helper()
	began, errs := time.Now(), make([]error, n)
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() { errs[i] = request(i) })
	}
	wg.Wait()
	testbed.Must(t, errors.Join(errs...))
	return began
}
