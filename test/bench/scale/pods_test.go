//go:build system

package scale

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/internal/testsupport/testpods"
	"github.com/tripod-cluster/tripod/test/bench/figure"
	report "github.com/tripod-cluster/tripod/test/bench/scalereport"
	"github.com/tripod-cluster/tripod/test/harness/hollow"
)

// probeNamespace has the pods that are timed. They belong to no Service, and are deleted after each measurement.
const probeNamespace = "probes"

// eventDelay is how long after the start of a pod its Events still count towards its cost.
const eventDelay = 2 * time.Second

// probePods makes pods and receives their progress from the nodes.
type probePods struct {
	template corev1.PodTemplateSpec
	count    atomic.Int64
	waiting  sync.Map // a func(ready bool) by pod name
}

func newProbePods() *probePods { return &probePods{template: testpods.NewWorkload(1).Template()} }

func (p *probePods) newPod() *corev1.Pod {
	pod := &corev1.Pod{ObjectMeta: p.template.ObjectMeta, Spec: p.template.Spec}
	pod.Name = fmt.Sprintf("probe-%d", p.count.Add(1))
	return pod
}

func (p *probePods) observe(name string, ready bool) {
	if f, ok := p.waiting.Load(name); ok {
		f.(func(bool))(ready)
	}
}

// podTimes has the time from the moment at which each pod was due to be created until its node saw it, and until it was
// ready.
type podTimes struct{ bound, ready []time.Duration }

// runPods creates pods at a steady rate, however slowly the control plane answers, and waits for them.
func (c *cluster) runPods(ctx context.Context, perSecond int, duration time.Duration, start bool) (podTimes, error) {
	n := min(max(3, int(float64(perSecond)*duration.Seconds())), c.run.Nodes*(110-c.podsPerNode)*3/4)
	times := podTimes{make([]time.Duration, n), make([]time.Duration, n)}
	c.nodes.LeavePodsPending.Store(!start)
	defer c.nodes.LeavePodsPending.Store(false)
	defer c.probes.waiting.Clear()
	var group errgroup.Group
	var finished atomic.Int64
	began := time.Now()
	for i := range n {
		due, pod := began.Add(time.Duration(i)*time.Second/time.Duration(perSecond)), c.probes.newPod()
		if sleep(ctx, time.Until(due)) != nil {
			break
		}
		finish := sync.OnceFunc(func() {
			times.ready[i] = time.Since(due)
			finished.Add(1)
			c.progress.Add(1)
		})
		bind := sync.OnceFunc(func() { times.bound[i] = time.Since(due) })
		c.probes.waiting.Store(pod.Name, func(ready bool) {
			if bind(); ready || !start {
				finish()
			}
		})
		group.Go(func() error {
			err := create(ctx, c.admin().CoreV1().Pods(probeNamespace).Create, pod)
			c.nodes.Record(http.MethodPost, "pods", time.Since(due), err)
			return err
		})
	}
	return times, cmp.Or(group.Wait(), c.awaitCount(ctx, "finished pods", finished.Load, n))
}

// deleteProbePods deletes the pods in the store, which takes the least time.
func (c *cluster) deleteProbePods(ctx context.Context) error {
	return retry(ctx, func(ctx context.Context) error {
		pods, err := c.store().Get(ctx, "/registry/pods/"+probeNamespace+"/", clientv3.WithPrefix(), clientv3.WithKeysOnly())
		if err != nil {
			return err
		}
		var deletions []func() clientv3.Op
		for _, pod := range pods.Kvs {
			deletions = append(deletions, func() clientv3.Op { return clientv3.OpDelete(string(pod.Key)) })
		}
		return c.writeAll(deletions)(ctx)
	})
}

func (c *cluster) resetProbes(ctx context.Context) error {
	return sequence(ctx, c.deleteProbePods, c.settle)
}

func quantileMs(all []time.Duration, q float64) float64 {
	return figure.Milliseconds(figure.Quantile(all, q))
}

func (c *cluster) measureBind(ctx context.Context) error {
	times, err := c.runPods(ctx, 5, c.window/6, true)
	if err != nil {
		return err
	}
	c.record(report.Bind, quantileMs(times.bound, 0.5))
	return c.deleteProbePods(ctx)
}

// measurePodStarts measures the cost of pods, and the SLOs for single objects, at a rate that leaves CPU time free.
func (c *cluster) measurePodStarts(ctx context.Context) (err error) {
	var times podTimes
	var u usage
	var requests map[string]*hollow.Calls
	startPods := func() (err error) {
		defer c.readPeriodically(ctx)()
		if times, err = c.runPods(ctx, 10, c.cpuWindow(), true); err != nil {
			return err
		}
		return sleep(ctx, min(c.window, eventDelay))
	}
	counts, err := c.countDuring(ctx, func() (err error) {
		requests = c.nodes.During(func() { u, err = c.usageDuring(startPods) })
		return err
	})
	if err != nil {
		return err
	}
	c.record(report.PodStartup, quantileMs(times.ready, 0.99))
	c.recordCPUAboveIdle(report.PodCPU, u, len(times.ready))
	c.recordPodCounters(counts, len(times.ready))
	c.record(report.PodMachineLoad, 100*u.machineLoad())
	cost := c.run.Values[report.PodCPU.Key]
	if c.run.Nodes == 100 {
		c.podCPUAt100Nodes = cost
	}
	if cost > 0 && c.podCPUAt100Nodes > 0 {
		c.record(report.RelativePodCPU, cost/c.podCPUAt100Nodes)
	}
	c.recordLatencies(requests)
	return c.resetProbes(ctx)
}

// recordLatencies records the slowest verb and resource of each class, because the SLOs apply to each separately.
func (c *cluster) recordLatencies(requests map[string]*hollow.Calls) {
	slowest, failedProbes := map[report.Metric]float64{}, 0
	for kind, calls := range requests {
		var classes []report.Metric
		switch {
		case strings.Contains(kind, " /"): // The SLOs cover only resources.
			failedProbes += calls.Failures
		case !calls.Mutating:
			classes = []report.Metric{report.ReadCall}
		case strings.HasSuffix(kind, " leases"):
			classes = []report.Metric{report.MutatingCall, report.LeaseRenewal}
		case strings.HasSuffix(kind, " events"):
			classes = []report.Metric{report.MutatingCall, report.EventWrite}
		default:
			classes = []report.Metric{report.MutatingCall, report.OtherMutatingCall}
		}
		p99 := quantileMs(calls.Latencies, 0.99)
		for _, m := range classes {
			slowest[m] = max(slowest[m], p99)
		}
		c.logf("pods: %s: %d requests, %d failed, p99 %.0f ms", kind, len(calls.Latencies), calls.Failures, p99)
	}
	c.record(report.FailedProbes, float64(failedProbes))
	for m, p99 := range slowest {
		c.record(m, p99)
	}
}

// readPeriodically adds a user's reads of one object to the nodes' requests.
func (c *cluster) readPeriodically(ctx context.Context) (stop func()) {
	running, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for more := true; more; more = sleep(running, 200*time.Millisecond) == nil {
			began := time.Now()
			_, err := c.admin().CoreV1().Nodes().Get(ctx, testpods.NodeName(0), metav1.GetOptions{})
			c.nodes.Record(http.MethodGet, "nodes", time.Since(began), err)
		}
	})
	return func() {
		cancel()
		wg.Wait()
	}
}

func (c *cluster) measureScheduling(ctx context.Context) error {
	for _, load := range []struct {
		latency, collections, assists report.Metric
		perSecond                     int
		duration                      time.Duration
		start                         bool
	}{
		{report.SchedulingAlone, report.SchedulingAloneCollections, report.SchedulingAloneAssists, 100, c.window / 3, false},
		// A backlog of the nodes' requests takes seconds to build up.
		{report.Scheduling, report.SchedulingCollections, report.SchedulingAssists, 40, c.window, true},
	} {
		var times podTimes
		counts, err := c.countDuring(ctx, func() (err error) {
			times, err = c.runPods(ctx, load.perSecond, load.duration, load.start)
			return err
		})
		if err != nil {
			return err
		}
		c.record(load.latency, quantileMs(times.bound, 0.99))
		c.recordCounter(load.collections, counts.collections)
		c.recordCounter(load.assists, 1000*counts.assistSeconds)
		if err := c.resetProbes(ctx); err != nil {
			return err
		}
	}
	return nil
}
