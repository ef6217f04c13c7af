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

// run is the measurement of one proxy.
type run struct {
	*node
	api      *api
	proc     *process
	services int
	rounds   int // repetitions of the single endpoint change
	limit    time.Duration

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

// await reports whether the Services' newest endpoints respond within the limit. It polls less often over time to leave
// the CPUs to the proxy, which adds about 1% to the result.
func (r *run) await(start time.Time, services []int) bool {
	for _, s := range slices.Backward(services) {
		for {
			past := time.Since(start)
			if r.reaches(s, r.api.newest(s), min(5+int(past/time.Millisecond), 50)) {
				break
			}
			if !r.proc.running() {
				r.t.Fatalf("the proxy ended:\n%s", &r.proc.log)
			}
			if past > r.limit {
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

// step changes an endpoint of each round's services, and times from begin until they answer.
func (r *run) step(name string, begin func(), rounds ...[]int) bool {
	var took []time.Duration
	var cpu time.Duration
	if r.proc != nil && r.proc.running() {
		cpu = r.proc.cpu()
	}
	began := time.Now()
	for _, services := range rounds {
		r.api.replace(services...)
		start := time.Now()
		begin()
		if !r.await(start, sampleEvenly(services, 20)) {
			r.timedOutStep = name
			r.note(name, "ms", figure.Milliseconds(r.limit))
			r.proc.stop()
			r.t.Logf("%s: over %s; the proxy wrote:\n%.1500s", name, r.limit, &r.proc.log)
			return false
		}
		took = append(took, time.Since(start))
		r.proc.awaitIdle(r.limit)
		if len(took) >= 3 && time.Since(began) > r.limit/10 {
			break
		}
	}
	r.note(name, "ms", figure.Milliseconds(figure.Quantile(took, 0.5)))
	r.note(name+", processor time", "ms", figure.Milliseconds(r.proc.cpu()-cpu)/float64(len(took)))
	return true
}

func (r *run) note(name, unit string, value float64) {
	r.figures = append(r.figures, figure.Alone(name, unit, value))
}

func (r *run) measure(t *testing.T, p proxy) {
	r.node, r.api = newNode(t), newAPI(r.services)
	server := httptest.NewServer(r.api)
	t.Cleanup(server.Close)
	start := func() { r.proc = startProcess(t, p.command(server.URL)) }
	all := make([]int, r.services)
	for i := range all {
		all[i] = i
	}
	if !r.step("first full sync", start, sampleEvenly(all, 20)) {
		return
	}
	r.firstPackets()
	many := sampleEvenly(all, 1000)
	if !r.step("one endpoint changed", r.api.notify, slices.Collect(slices.Chunk(sampleEvenly(all, r.rounds), 1))...) ||
		!r.step(fmt.Sprint(len(many), " endpoints changed"), r.api.notify, many) {
		return
	}
	r.note("memory at rest", "MiB", memory(r.proc.pid, "VmRSS"))
	r.note("memory at most", "MiB", memory(r.proc.pid, "VmHWM")+r.proc.largest)
	r.proc.stop()
	r.step("restart", start, all[:1])
}

// firstPackets also shows that every service leads to an endpoint of its own.
func (r *run) firstPackets() {
	var all []time.Duration
	for s := range r.services {
		pod, took := r.connect(s)
		if slices.Contains(r.api.pods[s], pod) {
			all = append(all, took)
		} else if !r.await(time.Now(), []int{s}) { // a busy kernel can defer the handshake
			r.t.Fatalf("service %d does not answer", s)
		}
	}
	r.note("first packet", "µs", 1000*figure.Milliseconds(figure.Quantile(all, 0.5)))
}

// compareWith builds figures that compare this run with a baseline run.
func (r *run) compareWith(peer *run, name string) (out []figure.Figure) {
	for i, theirs := range peer.figures {
		text := fmt.Sprintf("%d Services beside %s: %s", r.services, name, theirs.Name)
		if theirs.Name == peer.timedOutStep {
			text += fmt.Sprintf(" (peer: over %.0f s)", peer.limit.Seconds())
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
		measureProxy := func(p proxy) *run {
			r := &run{services: n, rounds: rounds, limit: limit}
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
func (r *run) String() string {
	var parts []string
	for _, f := range r.figures {
		parts = append(parts, fmt.Sprintf("%s %v %s", f.Name, f.Ours, f.Unit))
	}
	return strings.Join(parts, "; ")
}
