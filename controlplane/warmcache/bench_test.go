package warmcache

import (
	goruntime "runtime"
	"slices"
	"syscall"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/internal/testsupport/testpods"
	"github.com/tripod-cluster/tripod/scheduling/schedtest"
)

func cpuTime(b *testing.B) time.Duration {
	var usage syscall.Rusage
	noError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// liveBytesWhenIdle waits until the process uses almost no CPU, and then collects the garbage.
func liveBytesWhenIdle(b *testing.B) float64 {
	var last time.Duration
	poll.Until(b, 5*time.Minute, "the process is idle", func() bool {
		before := last
		last = cpuTime(b)
		return last-before < 2*time.Millisecond
	}, poll.Every(time.Second))
	goruntime.GC()
	var stats goruntime.MemStats
	goruntime.ReadMemStats(&stats)
	return float64(stats.HeapAlloc)
}

// BenchmarkTakeover reports the CPU time from the start of a term to the first binding, and the memory of the standby
// scheduler. Run it with -benchtime=1x.
func BenchmarkTakeover(b *testing.B) {
	const nodes, pods = 1000, 30000
	objects := []runtime.Object{testpods.NewWorkload(0).ReplicaSet()}
	for i := range nodes {
		objects = append(objects, schedtest.Node(testpods.NodeName(i), "256", "1Ti"))
	}
	f, all := newFixture(b, objects...), slices.Collect(testpods.Pods(pods, nodes))
	all[0].Spec.NodeName, all[0].Status = "", corev1.PodStatus{}
	for _, pod := range all {
		f.podWatch.Add(f.commit(pod))
	}
	without := liveBytesWhenIdle(b)
	for b.Loop() {
		view, cancel := f.newView(b)
		bound := f.startScheduler(b, view)
		b.ReportMetric((liveBytesWhenIdle(b)-without)/pods, "standby-B/pod")
		began := cpuTime(b)
		noError(b, view.Open())
		<-bound
		b.ReportMetric((cpuTime(b)-began).Seconds()*1000, "takeover-cpu-ms")
		cancel(nil)
	}
	b.ReportMetric(0, "ns/op")
}
