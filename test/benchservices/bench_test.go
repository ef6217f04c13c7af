package benchservices

import (
	"cmp"
	"fmt"
	"net/http/httptest"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/dataplane/modes"
	"github.com/tripod-cluster/tripod/test/figure"
)

// proxy is a Service proxy under measurement.
type proxy struct {
	name    string
	command func(api string) []string
}

func tripodProxy(mode string) proxy {
	return proxy{"our " + mode, func(api string) []string { return []string{"/proc/self/exe", proxyArg, mode, api} }}
}

func kubeProxy(program, mode string) proxy {
	return proxy{"kube-proxy " + mode, func(api string) []string {
		return []string{program, "--master", api, "--proxy-mode", mode, "--hostname-override", nodeName, "--cluster-cidr", podCIDR,
			"--iptables-min-sync-period=1ms", // of both modes
			"--conntrack-max-per-core=0", "--conntrack-tcp-timeout-established=0", "--conntrack-tcp-timeout-close-wait=0", "--oom-score-adj=0"}
	}}
}

// proxyBenchmark is the measurement of one proxy.
type proxyBenchmark struct {
	*node
	api         *api
	proc        *proxyProcess
	services    int
	rounds      int // repetitions of the single endpoint change
	stepTimeout time.Duration

	figures      []figure.Figure
	timedOutStep string // the step that exceeded the limit
}

// sampleEvenly returns at most n evenly spaced elements, from the first to the last.
func sampleEvenly(all []int, n int) (out []int) {
	n = min(n, len(all))
	for i := range n {
		out = append(out, all[i*(len(all)-1)/max(n-1, 1)])
	}
	return out
}

// awaitNewestEndpoints reports whether the Services' newest endpoints respond within the limit. It polls less often over time to leave
// the CPUs to the proxy, which adds about 1% to the result.
func (r *proxyBenchmark) awaitNewestEndpoints(start time.Time, services []int) bool {
	for _, s := range slices.Backward(services) {
		for {
			past := time.Since(start)
			if r.serviceReachesPod(s, r.api.newestEndpoint(s), min(5+int(past/time.Millisecond), 50)) {
				break
			}
			if !r.proc.running() {
				r.t.Fatalf("the proxy ended:\n%s", &r.proc.log)
			}
			if past > r.stepTimeout {
				return false
			}
			if past > 100*time.Millisecond {
				r.proc.children()
			}
			pause := unix.NsecToTimespec(int64(past / 50))
			_ = unix.Nanosleep(&pause, nil) // Go's timers take a millisecond at least
		}
	}
	return true
}

// measureStep changes an endpoint of each round's services, and times from begin until they answer.
func (r *proxyBenchmark) measureStep(name string, begin func(), rounds ...[]int) bool {
	var took []time.Duration
	var cpu time.Duration
	if r.proc != nil && r.proc.running() {
		cpu = r.proc.cpuTime()
	}
	began := time.Now()
	for _, services := range rounds {
		r.api.replaceOldestEndpoints(services...)
		start := time.Now()
		begin()
		if !r.awaitNewestEndpoints(start, sampleEvenly(services, 20)) {
			r.timedOutStep = name
			r.recordFigure(name, "ms", figure.Milliseconds(r.stepTimeout))
			r.proc.stop()
			r.t.Logf("%s: over %s; the proxy wrote:\n%.1500s", name, r.stepTimeout, &r.proc.log)
			return false
		}
		took = append(took, time.Since(start))
		r.proc.awaitIdle(r.stepTimeout)
		if len(took) >= 3 && time.Since(began) > r.stepTimeout/10 {
			break
		}
	}
	r.recordFigure(name, "ms", figure.Milliseconds(figure.Quantile(took, 0.5)))
	r.recordFigure(name+", processor time", "ms", figure.Milliseconds(r.proc.cpuTime()-cpu)/float64(len(took)))
	return true
}

func (r *proxyBenchmark) recordFigure(name, unit string, value float64) {
	r.figures = append(r.figures, figure.Alone(name, unit, value))
}

func (r *proxyBenchmark) measure(t *testing.T, p proxy) {
	r.node, r.api = newNode(t), newAPI(r.services)
	server := httptest.NewServer(r.api)
	t.Cleanup(server.Close)
	start := func() { r.proc = startProcess(t, p.command(server.URL)) }
	all := make([]int, r.services)
	for i := range all {
		all[i] = i
	}
	if !r.measureStep("first full sync", start, sampleEvenly(all, 20)) {
		return
	}
	r.measureFirstPackets()
	many := sampleEvenly(all, 1000)
	if !r.measureStep("one endpoint changed", r.api.notifyWatchers, slices.Collect(slices.Chunk(sampleEvenly(all, r.rounds), 1))...) ||
		!r.measureStep(fmt.Sprint(len(many), " endpoints changed"), r.api.notifyWatchers, many) {
		return
	}
	r.recordFigure("memory at rest", "MiB", procStatusMiB(r.proc.pid, "VmRSS"))
	r.recordFigure("memory at most", "MiB", procStatusMiB(r.proc.pid, "VmHWM")+r.proc.peakChildRSSMiB)
	r.proc.stop()
	r.measureStep("restart", start, all[:1])
}

// measureFirstPackets also shows that every service leads to an endpoint of its own.
func (r *proxyBenchmark) measureFirstPackets() {
	var all []time.Duration
	for s := range r.services {
		pod, took := r.connect(s)
		if slices.Contains(r.api.podIPsByService[s], pod) {
			all = append(all, took)
		} else if !r.awaitNewestEndpoints(time.Now(), []int{s}) { // a busy kernel can defer the handshake
			r.t.Fatalf("service %d does not answer", s)
		}
	}
	r.recordFigure("first packet", "µs", 1000*figure.Milliseconds(figure.Quantile(all, 0.5)))
}

// compareWith builds figures that compare this run with a baseline run.
func (r *proxyBenchmark) compareWith(peer *proxyBenchmark, name string) (out []figure.Figure) {
	for i, theirs := range peer.figures {
		text := fmt.Sprintf("%d Services beside %s: %s", r.services, name, theirs.Name)
		if theirs.Name == peer.timedOutStep {
			text += fmt.Sprintf(" (peer: over %.0f s)", peer.stepTimeout.Seconds())
		}
		out = append(out, figure.Less(text, theirs.Unit, r.figures[i].Ours, theirs.Ours))
	}
	return out
}

func TestBench(t *testing.T) { t.Run("services", benchServices) }

func benchServices(t *testing.T) {
	dir, sizes, rounds := os.Getenv("TRIPOD_BENCH"), "50", 2
	if dir != "" {
		sizes, rounds = cmp.Or(os.Getenv("TRIPOD_BENCH_SERVICES"), "1000,10000"), 21
	}
	limit, err := time.ParseDuration(cmp.Or(os.Getenv("TRIPOD_BENCH_LIMIT"), "5m"))
	must(t, err)
	peers := []proxy{tripodProxy(modes.IPTables)}
	if program := os.Getenv("TRIPOD_BENCH_PEER"); program != "" {
		peers = append(peers, kubeProxy(program, "nftables"), kubeProxy(program, "iptables"))
	}
	var figures []figure.Figure
	for size := range strings.SplitSeq(sizes, ",") {
		n, err := strconv.Atoi(size)
		if err != nil || n < 1 {
			t.Fatalf("TRIPOD_BENCH_SERVICES: %q is not a number of Services", size)
		}
		measureProxy := func(p proxy) *proxyBenchmark {
			r := &proxyBenchmark{services: n, rounds: rounds, stepTimeout: limit}
			t.Run(size+" "+p.name, func(t *testing.T) {
				r.measure(t, p)
				t.Logf("%v; tasks a processor: %v", r, figure.Load().Ours)
			})
			return r
		}
		tripod := measureProxy(tripodProxy(modes.NFTables))
		if t.Failed() || tripod.timedOutStep != "" || len(tripod.figures) == 0 {
			t.Fatal("Tripod's nftables mode did not complete all steps")
		}
		for _, p := range peers {
			figures = append(figures, tripod.compareWith(measureProxy(p), p.name)...)
		}
	}
	must(t, figure.Publish(dir, "services", append(figures, figure.Load())))
}

// String formats the figures for a progress message.
func (r *proxyBenchmark) String() string {
	var parts []string
	for _, f := range r.figures {
		parts = append(parts, fmt.Sprintf("%s %v %s", f.Name, f.Ours, f.Unit))
	}
	return strings.Join(parts, "; ")
}
