package benchnode

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/tripod-cluster/tripod/test/figure"
)

// pods measures how long pods take to come and to go.
func pods(t *testing.T, r *rig) []figure.Figure {
	ns := r.namespace(t)
	w := r.watch(t, ns)
	var figures []figure.Figure
	for i, c := range []struct {
		how          string
		rounds, each int
		probed       bool
	}{
		{fmt.Sprintf("%d one by one", r.single), r.single, 1, false},
		{fmt.Sprintf("%d one by one with a readiness probe", r.probed), r.probed, 1, true},
		{fmt.Sprintf("%d at once", r.pods), 1, r.pods, false},
	} {
		all, spent := make([][]life, len(r.nodes)), make([]time.Duration, len(r.nodes))
		for round := range c.rounds {
			for k, n := range r.nodes {
				before := n.spent(t)
				names := numbered(fmt.Sprintf("%s-%d-%d", n.agent, i, round), c.each)
				lives := r.come(t, w, n, ns, c.probed, names)
				r.leave(t, w, ns, lives)
				all[k] = append(all[k], lives...)
				spent[k] += n.spent(t) - before
			}
		}
		figures = append(figures, quantiles("create to Running, "+c.how, all, func(l life) time.Duration { return l.running })...)
		figures = append(figures, quantiles("create to Ready, "+c.how, all, func(l life) time.Duration { return l.ready })...)
		if c.probed {
			continue
		}
		figures = append(figures, quantiles("delete to gone, "+c.how, all, func(l life) time.Duration { return l.gone })...)
		figures = append(figures, less("agents' processor time for a pod's start and end, "+c.how, "ms", spent,
			func(d time.Duration) float64 { return figure.Milliseconds(d) / float64(c.rounds*c.each) }))
	}
	return figures
}

// life is how long a pod took: from the request that created it, and from the one that deleted it.
type life struct {
	name                 string
	running, ready, gone time.Duration
}

func numbered(prefix string, n int) []string {
	names := make([]string, n)
	for i := range names {
		names[i] = fmt.Sprintf("%s-%03d", prefix, i)
	}
	return names
}

// server is a pod with all defaults, whose process ends when it is told to.
func server(n node, name string, probed bool) *corev1.Pod {
	c := corev1.Container{Name: "c", Image: "tripod.local/web:1"}
	if probed {
		c.Env = []corev1.EnvVar{{Name: "START_DELAY", Value: "0.5"}}
		c.ReadinessProbe = &corev1.Probe{ProbeHandler: corev1.ProbeHandler{HTTPGet: &corev1.HTTPGetAction{Path: "/healthz", Port: intstr.FromInt32(8080)}}}
	}
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: corev1.PodSpec{Containers: []corev1.Container{c}}}
	n.here(&pod.Spec)
	return pod
}

// come creates pods at once, and returns when all of them are ready.
func (r *rig) come(t *testing.T, w *watcher, n node, ns string, probed bool, names []string) []life {
	t.Helper()
	began := together(t, len(names), func(i int) error {
		_, err := r.client.CoreV1().Pods(ns).Create(t.Context(), server(n, names[i], probed), metav1.CreateOptions{})
		return err
	})
	lives := make([]life, len(names))
	for i, name := range names {
		s := w.await(t, name, "is ready", func(s seen) time.Time { return s.ready })
		lives[i] = life{name: name, running: s.running.Sub(began), ready: s.ready.Sub(began)}
	}
	return lives
}

// leave deletes pods at once, with their grace, and returns when their node has taken all of them out of the API.
func (r *rig) leave(t *testing.T, w *watcher, ns string, lives []life) {
	t.Helper()
	began := together(t, len(lives), func(i int) error {
		return r.client.CoreV1().Pods(ns).Delete(t.Context(), lives[i].name, metav1.DeleteOptions{})
	})
	for i, l := range lives {
		lives[i].gone = w.await(t, l.name, "is gone", func(s seen) time.Time { return s.gone }).gone.Sub(began)
	}
}

// together makes n requests at the same time, and says when that was.
func together(t *testing.T, n int, request func(i int) error) time.Time {
	t.Helper()
	began, errs := time.Now(), make([]error, n)
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() { errs[i] = request(i) })
	}
	wg.Wait()
	must(t, errors.Join(errs...))
	return began
}
