//go:build system

package api

import (
	"context"
	"fmt"
	"net/http"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/test/bench/figure"
	"github.com/tripod-cluster/tripod/test/bench/load"
	"github.com/tripod-cluster/tripod/test/harness/plane"
)

// bindTimes holds when a watch saw the first and the last pod of a burst bound, measured from before the first request.
type bindTimes struct{ first, last time.Duration }

// measureBindLatency measures the binding latency of a single pod, and of many pods created concurrently by one client each.
func measureBindLatency(t *testing.T, p *plane.Plane, s scale) []measurement {
	one := runRounds(t, p, s.rounds, func() bindTimes { return measurePodBurst(t, p, 1) })
	many := runRounds(t, p, s.rounds, func() bindTimes { return measurePodBurst(t, p, s.burst) })
	first := func(b bindTimes) float64 { return figure.Milliseconds(b.first) }
	last := func(b bindTimes) float64 { return figure.Milliseconds(b.last) }
	return []measurement{
		{"one pod until it is bound", "ms", load.Median(one, last), figure.Less},
		{fmt.Sprintf("%d pods at once until the first is bound", s.burst), "ms", load.Median(many, first), figure.Less},
		{fmt.Sprintf("%d pods at once until all are bound", s.burst), "ms", load.Median(many, last), figure.Less},
	}
}

func measurePodBurst(t *testing.T, p *plane.Plane, n int) (b bindTimes) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	ns, conns := namespace(t, p), connect(t, p, n)
	w, err := p.Client(t).CoreV1().Pods(ns).Watch(ctx, metav1.ListOptions{FieldSelector: "spec.nodeName!="})
	if err != nil {
		t.Fatal(err)
	}
	defer w.Stop()
	settle(t, p)
	began, done := time.Now(), make(chan int, 1)
	go func() {
		seen := map[string]bool{}
		for e := range w.ResultChan() {
			if pod, is := e.Object.(*corev1.Pod); is {
				if b.last = time.Since(began); len(seen) == 0 {
					b.first = b.last
				}
				if seen[pod.Name] = true; len(seen) == n {
					break
				}
			}
		}
		done <- len(seen)
	}()
	plane.Each(t, n, func(ctx context.Context, i int) error {
		body, err := encode(plane.Pod(fmt.Sprintf("b-%02d", i)), corev1.SchemeGroupVersion)
		if err != nil {
			return err
		}
		return send(ctx, conns[i], http.MethodPost, p.Spread(i)+"/api/v1/namespaces/"+ns+"/pods", body)
	})
	if seen := <-done; seen != n {
		t.Fatalf("%d of %d pods were seen bound", seen, n)
	}
	return b
}
