//go:build system

package services

import (
	"net/http/httptest"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/test/bench/figure"
)

// These are the names of the measurements.
const (
	fullSync     = "Start to first full sync"
	oneChange    = "Change one endpoint"
	churnMedian  = "Dual-stack change under policy churn, median"
	churnSlowest = "Dual-stack change under policy churn, slowest"
	manyChanges  = "Change up to 1,000 endpoints"
	restart      = "Restart"
	handshake    = "TCP handshake"
	idleMemory   = "Idle memory"
	peakMemory   = "Peak memory"
)

const (
	// probedServices is the number of Services that must respond before a step with many Services ends.
	probedServices = 20
	// A repeated step ends early once it has had minRounds rounds and has taken roundsBudget.
	minRounds, roundsBudget = 3, 5 * time.Second
	// kubeProxyChurnLimit is short because kube-proxy may not apply a change until the policy churn ends.
	kubeProxyChurnLimit = 10 * time.Second
)

// job describes the measurement of one proxy at one size. It is passed to the guest as JSON.
type job struct {
	KubeProxy string // the path of kube-proxy, or empty for Tripod's proxy
	IPTables  string // the variant of iptables that kube-proxy calls
	Mode      string
	Services  int
	Rounds    int
	Limit     time.Duration // for each step
}

func (j job) command(api string) []string {
	if j.KubeProxy == "" {
		return []string{"/proc/self/exe", proxyArg, j.Mode, api}
	}
	return []string{j.KubeProxy, "--master", api, "--proxy-mode", j.Mode, "--hostname-override", nodeName,
		"--cluster-cidr", ipv4.podCIDR.String() + "," + ipv6.podCIDR.String(),
		"--iptables-min-sync-period=1ms", "--ipvs-min-sync-period=1ms", // The first also applies to nftables mode.
		"--conntrack-max-per-core=0", "--conntrack-tcp-timeout-established=0", "--conntrack-tcp-timeout-close-wait=0", "--oom-score-adj=0"}
}

func (j job) limit(step string) time.Duration {
	if step == churnSlowest && j.KubeProxy != "" {
		return min(kubeProxyChurnLimit, j.Limit)
	}
	return j.Limit
}

type measurement struct {
	Value    float64
	CPU      float64 // in ms, or 0 if it was not measured
	TimedOut bool    // A step exceeded its limit, so Value is a lower bound.
}

// measurements are the results of a job by name.
type measurements map[string]measurement

// proxyBenchmark is a running job.
type proxyBenchmark struct {
	job
	*node
	api     *api
	proc    *proxyProcess
	results measurements
}

// measure runs a job on this kernel, in a new network namespace.
func measure(t *testing.T, j job) measurements {
	r := &proxyBenchmark{job: j, node: newNode(t), api: newAPI(j.Services), results: measurements{}}
	server := httptest.NewServer(r.api)
	t.Cleanup(server.Close)
	start := func() { r.proc = startProcess(t, j.command(server.URL)) }
	all := r.api.services[ipv4]
	bothFamilies := slices.Concat(sampleEvenly(all, probedServices-4), sampleEvenly(r.api.services[ipv6], 4))
	if !r.measureStep(fullSync, start, bothFamilies) {
		return r.results
	}
	r.measureHandshakes(sampleEvenly(all, 1000))
	if !r.measureStep(oneChange, r.api.notifyWatchers, slices.Collect(slices.Chunk(sampleEvenly(all, j.Rounds), 1))...) ||
		!r.measureStep(manyChanges, r.api.notifyWatchers, sampleEvenly(all, 1000)) {
		return r.results
	}
	r.record(idleMemory, measurement{Value: procStatusMiB(r.proc.pid, "VmRSS")})
	r.measureUnderChurn()
	r.proc.awaitIdle(j.Limit)
	r.record(peakMemory, measurement{Value: r.proc.peakMemoryMiB()})
	r.stopProxy()
	if r.measureStep(restart, start, bothFamilies) {
		r.stopProxy()
	}
	return r.results
}

func (r *proxyBenchmark) record(name string, m measurement) {
	r.results[name] = m
	r.t.Logf("%s: %+.5v", name, m)
}

// sampleEvenly returns at most n evenly spaced elements, from the first to the last.
func sampleEvenly(all []serviceID, n int) (out []serviceID) {
	n = min(n, len(all))
	for i := range n {
		out = append(out, all[i*(len(all)-1)/max(n-1, 1)])
	}
	return out
}

// awaitNewestEndpoints reports whether the Services' newest endpoints respond within the limit. It polls less often
// over time to leave the CPUs to the proxy, which adds about 1% to the result.
func (r *proxyBenchmark) awaitNewestEndpoints(start time.Time, limit time.Duration, services ...serviceID) bool {
	for _, s := range slices.Backward(services) {
		for {
			past := time.Since(start)
			if r.serviceReachesPod(s, r.api.newestEndpoint(s), min(5+int(past/time.Millisecond), 50)) {
				break
			}
			if !r.proc.running() {
				r.t.Fatalf("the proxy ended:\n%s", r.proc.logTail())
			}
			if past > limit {
				return false
			}
			if past > 100*time.Millisecond {
				r.proc.children()
			}
			wait := past / 50
			if runtime.NumCPU() == 1 { // The proxy cannot run during a probe.
				wait += 2 * (time.Since(start) - past)
			}
			pause := unix.NsecToTimespec(int64(wait))
			_ = unix.Nanosleep(&pause, nil) // Go's timers take a millisecond at least.
		}
	}
	return true
}

// timeChange replaces an endpoint of each Service, and measures the time from begin until the new endpoints respond.
// After a timeout it returns the limit and false.
func (r *proxyBenchmark) timeChange(step string, begin func(), services ...serviceID) (took time.Duration, ok bool) {
	r.api.replaceOldestEndpoints(services...)
	start := time.Now()
	begin()
	if !r.awaitNewestEndpoints(start, r.limit(step), sampleEvenly(services, probedServices)...) {
		if r.proc.idleFor(time.Second) && !r.awaitNewestEndpoints(time.Now(), time.Second, sampleEvenly(services, probedServices)...) {
			r.proc.stop()
			r.t.Fatalf("%s: the proxy is idle but has not applied the change:\n%s", step, r.proc.logTail())
		}
		return r.limit(step), false
	}
	return time.Since(start), true
}

// measureStep records the median time of the rounds. If a round times out, it stops the proxy and returns false.
func (r *proxyBenchmark) measureStep(name string, begin func(), rounds ...[]serviceID) bool {
	var times []time.Duration
	var cpu time.Duration
	if r.proc != nil && r.proc.running() {
		cpu = r.proc.cpuTime()
	}
	began := time.Now()
	for _, services := range rounds {
		took, ok := r.timeChange(name, begin, services...)
		if !ok {
			r.recordTimeout(name, took)
			return false
		}
		times = append(times, took)
		r.proc.awaitIdle(r.Limit)
		if len(times) >= minRounds && time.Since(began) > roundsBudget {
			break
		}
	}
	r.record(name, measurement{Value: figure.Milliseconds(figure.Quantile(times, 0.5)),
		CPU: figure.Milliseconds(r.proc.cpuTime()-cpu) / float64(len(times))})
	return true
}

// recordTimeout stops the proxy, and records lower bounds for a step and for the peak memory.
func (r *proxyBenchmark) recordTimeout(step string, limit time.Duration) {
	r.t.Logf("%s: at the limit, the proxy's child processes are %q", step, r.proc.describeChildren())
	if _, measured := r.results[peakMemory]; !measured {
		r.record(peakMemory, measurement{Value: r.proc.peakMemoryMiB(), TimedOut: true})
	}
	if syncFailed := r.stopProxy(); syncFailed {
		r.t.Errorf("%s: got a timeout after a failed sync, which is no evidence that the proxy is slow", step)
		return
	}
	r.record(step, measurement{Value: figure.Milliseconds(limit), TimedOut: true})
}

// stopProxy stops the proxy. If a sync had failed before, it prints the end of the proxy's log.
func (r *proxyBenchmark) stopProxy() (syncFailed bool) {
	log := r.proc.readLog() // Stopping the proxy makes a running sync fail.
	r.proc.stop()
	if syncFailed = strings.Contains(strings.ToLower(log), "sync failed"); syncFailed {
		r.t.Logf("WARNING: the proxy had to retry a sync; its log ends with:\n%s", r.proc.logTail())
	}
	return syncFailed
}

// measureUnderChurn replaces one pod of a dual-stack Service in each round. It does not wait for the proxy to become
// idle between rounds, because that would hide a verification that delays the next change.
func (r *proxyBenchmark) measureUnderChurn() {
	defer startPolicyChurn(r.t)()
	var times []time.Duration
	began := time.Now()
	for _, s := range sampleEvenly(r.api.services[ipv6], 2*r.Rounds) {
		<-time.After(50 * time.Millisecond)
		took, _ := r.timeChange(churnSlowest, r.api.notifyWatchers, serviceID{s.index, ipv4}, s)
		if times = append(times, took); len(times) >= minRounds && time.Since(began) > roundsBudget {
			break
		}
	}
	median, slowest, limit := figure.Quantile(times, 0.5), slices.Max(times), r.limit(churnSlowest)
	r.record(churnMedian, measurement{Value: figure.Milliseconds(median), TimedOut: median >= limit})
	r.record(churnSlowest, measurement{Value: figure.Milliseconds(slowest), TimedOut: slowest >= limit})
}

// measureHandshakes also checks that each Service leads to one of its own endpoints.
func (r *proxyBenchmark) measureHandshakes(services []serviceID) {
	var times []time.Duration
	for _, s := range services {
		pod, took := r.connect(s)
		if slices.Contains(r.api.podIPsByService[s], pod) {
			times = append(times, took)
		} else if !r.awaitNewestEndpoints(time.Now(), r.Limit, s) { // A busy kernel can defer the handshake.
			r.t.Fatalf("the Service at %s does not respond", s.clusterIP())
		}
	}
	r.record(handshake, measurement{Value: 1000 * figure.Milliseconds(figure.Quantile(times, 0.5))})
}
