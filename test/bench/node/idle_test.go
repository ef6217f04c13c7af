//go:build cluster

package node

import (
	"fmt"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/test/bench/figure"
)

// memorySamples is the number of samples per window. Memory usage fluctuates with garbage collection.
const memorySamples = 10

// benchIdleUsage measures the resource usage of all nodes at the same time while they are idle.
func benchIdleUsage(t *testing.T, r *benchFixture) []figure.Figure {
	ns := r.createNamespace(t)
	w := r.watchPods(t, ns)
	count := r.newWriteCounter(t)

	time.Sleep(r.settleTime / 5)
	figures := r.measureIdle(t, "no pod", r.idleTimeWithoutPods)

	var timings []podTimings
	for _, n := range r.nodes {
		timings = append(timings, r.createPods(t, w, n, ns, false, numberedNames(n.agentName, r.podsPerNode))...)
	}
	time.Sleep(r.settleTime)
	how := fmt.Sprintf("%d pods", r.podsPerNode)
	before, began := count.read(t), time.Now()
	figures = append(figures, r.measureIdle(t, how, r.idleTimeWithPods)...)
	after, took := count.read(t), time.Since(began)
	figures = append(figures, writesPerHour(how, before, after, took)...)

	r.deletePods(t, w, ns, timings)
	// Verify that the FlowSchemas matched: every pod must have caused a token request.
	for k, n := range r.nodes {
		if got := before[k][tokenWrites]; got < float64(r.podsPerNode) {
			t.Errorf("the API counts %v requests of %s for tokens, and it has started %d pods", got, n.agentName, r.podsPerNode)
		}
	}
	return figures
}

// resourceUsage is what a node used during a window.
type resourceUsage struct {
	pssMiB, anonymousMiB  float64 // mean, in MiB
	agentsCPU, runtimeCPU time.Duration
}

// measureIdle samples the nodes' memory and CPU usage for a window.
func (r *benchFixture) measureIdle(t *testing.T, how string, window time.Duration) []figure.Figure {
	t.Helper()
	all := make([]resourceUsage, len(r.nodes))
	began := time.Now()
	for k, n := range r.nodes {
		all[k].agentsCPU, all[k].runtimeCPU = -n.agentCPUTime(t), -n.runtimeProcess.cpuTime(t)
	}
	for range memorySamples {
		time.Sleep(window / memorySamples)
		for k, n := range r.nodes {
			all[k].pssMiB += n.agentMemoryMiB(t, "Pss") / memorySamples
			all[k].anonymousMiB += n.agentMemoryMiB(t, "Anonymous") / memorySamples
		}
	}
	for k, n := range r.nodes {
		all[k].agentsCPU += n.agentCPUTime(t)
		all[k].runtimeCPU += n.runtimeProcess.cpuTime(t)
	}
	took := time.Since(began).Seconds()
	share := func(d time.Duration) float64 { return figure.Milliseconds(d) / took }
	how = fmt.Sprintf(", %s, %v", how, window)
	return []figure.Figure{
		lowerIsBetter("agents' memory at rest (PSS)"+how, "MiB", all, func(u resourceUsage) float64 { return u.pssMiB }),
		lowerIsBetter("of that, what is not the programs' files"+how, "MiB", all, func(u resourceUsage) float64 { return u.anonymousMiB }),
		lowerIsBetter("agents' processor time at rest"+how, "ms/s", all, func(u resourceUsage) float64 { return share(u.agentsCPU) }),
		lowerIsBetter("containerd's processor time at rest"+how, "ms/s", all, func(u resourceUsage) float64 { return share(u.runtimeCPU) }),
	}
}
