//go:build system

package scheduling

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"
	watchtools "k8s.io/client-go/tools/watch"

	"github.com/tripod-cluster/tripod/test/harness/plane"
)

// side is one of the schedulers that are compared.
type side struct {
	name  string // also the schedulerName of its pods
	start func(*plane.Plane, testing.TB, string) *plane.Process
}

var (
	ours = side{"bench-ours", (*plane.Plane).OurScheduler}
	peer = side{"bench-peer", (*plane.Plane).PeerScheduler}
)

// rig is the control plane whose API both schedulers use.
type rig struct {
	*plane.Plane
	client *kubernetes.Clientset
}

// outcome is what one scheduler did with a load.
type outcome struct {
	perSecond float64       // pods of the backlog that were bound
	cpu       time.Duration // of the scheduler, from its start until the backlog was bound
	decisions histogram     // seconds
	bound     []time.Duration
	pacedCPU  time.Duration
	rss       float64 // MiB, at the end
}

func podName(i int) string { return fmt.Sprintf("p-%05d", i) }

// run has a scheduler place a load, and removes it.
func (r *rig) run(t *testing.T, s scale, scheduler side, l workload, pods int) outcome {
	t.Helper()
	r.Beat(t)
	ns, filled := r.namespace(t), r.namespace(t)
	defer r.empty(t, ns)
	defer r.empty(t, filled)
	if l.before != nil {
		l.before(t, r, filled)
	}
	create := func(ctx context.Context, i int) error {
		p := plane.Pod(podName(i))
		p.Spec.SchedulerName = scheduler.name
		l.shape(i, p)
		_, err := r.client.CoreV1().Pods(ns).Create(ctx, p, metav1.CreateOptions{})
		return err
	}
	plane.Each(t, pods, create)
	w := r.watch(t, ns)
	defer w.stop()
	if out != "" {
		r.Settle(t)
	}

	process := scheduler.start(r.Plane, t, scheduler.name)
	defer process.Stop()
	profile := r.Profile(t, l.name+" "+scheduler.name, 10*time.Second, process)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	beside := make(chan struct{})
	go func() {
		defer close(beside)
		if l.beside != nil {
			w.fail(l.beside(ctx, r, ns, pods))
		}
	}()
	var o outcome
	first, last := w.await(t, process, pods)
	o.perSecond, o.cpu = float64(pods)/last.Sub(first).Seconds(), process.CPU(t)
	<-beside
	profile()
	page, err := process.Get(t.Context(), "/metrics")
	if err == nil {
		o.decisions, err = readHistogram(page, "scheduler_scheduling_algorithm_duration_seconds")
	}
	if err != nil {
		t.Fatal(err)
	}

	spent := process.CPU(t)
	began := make([]time.Time, min(s.paced, pods)) // what bounds the backlog leaves room for as many
	tick := time.NewTicker(s.pace)
	defer tick.Stop()
	var wg sync.WaitGroup
	failed := make(chan error, len(began))
	for i := range began {
		<-tick.C
		began[i] = time.Now()
		wg.Go(func() {
			if err := create(ctx, steady(pods, i)); err != nil {
				failed <- err
			}
		})
	}
	wg.Wait()
	select {
	case err := <-failed:
		t.Fatal(err)
	default:
	}
	w.await(t, process, pods+len(began))
	for i, at := range began {
		o.bound = append(o.bound, w.bound(podName(steady(pods, i))).Sub(at))
	}
	o.pacedCPU, o.rss = process.CPU(t)-spent, process.Memory(t)
	return o
}

// steady is the number of the i-th pod that comes at a steady pace: behind the backlog, and never one that waits at a gate.
func steady(pods, i int) int {
	n := pods/gated*gated + gated
	return n + i/(gated-1)*gated + i%(gated-1) + 1
}

func (r *rig) namespace(t *testing.T) string {
	t.Helper()
	ns, err := r.client.CoreV1().Namespaces().Create(t.Context(), &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{GenerateName: "bench-"}}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	plane.Await(t, "ServiceAccount of "+ns.Name, func(ctx context.Context) error {
		_, err := r.client.CoreV1().ServiceAccounts(ns.Name).Get(ctx, "default", metav1.GetOptions{})
		return err
	})
	return ns.Name
}

// empty removes the pods of a namespace, so that the next load finds the nodes as this one did.
func (r *rig) empty(t *testing.T, ns string) {
	t.Helper()
	if t.Failed() {
		return
	}
	all, err := r.client.CoreV1().Pods(ns).List(t.Context(), metav1.ListOptions{})
	if err != nil {
		t.Fatal(err)
	}
	plane.Each(t, len(all.Items), func(ctx context.Context, i int) error {
		err := r.client.CoreV1().Pods(ns).Delete(ctx, all.Items[i].Name, metav1.DeleteOptions{})
		if apierrors.IsNotFound(err) {
			return nil
		}
		return err
	})
}

// watcher notes when each pod of a namespace was seen bound.
type watcher struct {
	stop func()

	mu          sync.Mutex
	at          map[string]time.Time
	promised    map[string]bool // pods for which others were evicted
	first, last time.Time
	ended       bool
	wrong       error // what is to happen beside did not
}

func (r *rig) watch(t *testing.T, ns string) *watcher {
	t.Helper()
	now, err := r.client.CoreV1().Pods(ns).List(t.Context(), metav1.ListOptions{Limit: 1})
	if err != nil {
		t.Fatal(err)
	}
	// The API ends a watch that falls behind, as this one may on a busy machine; it goes on from where it was.
	events, err := watchtools.NewRetryWatcherWithContext(t.Context(), now.ResourceVersion, &cache.ListWatch{WatchFuncWithContext: r.client.CoreV1().Pods(ns).Watch})
	if err != nil {
		t.Fatal(err)
	}
	w := &watcher{stop: events.Stop, at: map[string]time.Time{}, promised: map[string]bool{}}
	go func() {
		for e := range events.ResultChan() {
			p, is := e.Object.(*corev1.Pod)
			if !is || p.Spec.SchedulerName == corev1.DefaultSchedulerName {
				continue
			}
			w.saw(p, time.Now())
		}
		w.mu.Lock()
		defer w.mu.Unlock()
		w.ended = true
	}()
	return w
}

// saw notes what the scheduler has decided on a pod by now: where room is being made for it, or where it is bound.
func (w *watcher) saw(p *corev1.Pod, now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if p.Status.NominatedNodeName != "" {
		w.promised[p.Name] = true
	}
	if w.first.IsZero() && (p.Spec.NodeName != "" || p.Status.NominatedNodeName != "") {
		w.first = now
	}
	if _, known := w.at[p.Name]; !known && p.Spec.NodeName != "" {
		w.at[p.Name], w.last = now, now
	}
}

// await waits until n pods are bound, and returns when the first decision was seen and when the last pod was bound. It fails
// the test when nothing was decided for minutes: kube-scheduler makes room for all pods before it binds the first.
func (w *watcher) await(t *testing.T, scheduler *plane.Process, n int) (first, last time.Time) {
	t.Helper()
	for before := -1; ; {
		var now, decided int
		plane.Await(t, fmt.Sprintf("%s to decide on one more of %d pods", scheduler.Name, n), func(context.Context) error {
			w.mu.Lock()
			defer w.mu.Unlock()
			now, decided, first, last = len(w.at), len(w.at)+len(w.promised), w.first, w.last
			switch {
			case w.wrong != nil:
				t.Fatal(w.wrong)
			case w.ended:
				t.Fatalf("the watch ended when %d of %d pods were bound", now, n)
			case decided == before:
				return fmt.Errorf("%d are bound, room was made for %d", now, len(w.promised))
			}
			return nil
		})
		if now >= n {
			return first, last
		}
		before = decided
	}
}

// fail ends await with an error, if it is one.
func (w *watcher) fail(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.wrong = err
}

func (w *watcher) bound(pod string) time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.at[pod]
}
