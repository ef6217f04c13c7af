package packetfilter

import (
	"log/slog"
	"net/netip"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/fencing"
	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/tripod-cluster/tripod/dataplane/modes"
	"github.com/tripod-cluster/tripod/dataplane/nettest"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func TestMain(m *testing.M) { nettest.Main(m) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// install applies the rules with a new Filter, as a restarted agent does.
func install(t *testing.T, rules Rules) *Filter {
	t.Helper()
	f, err := New()
	must(t, err)
	t.Cleanup(func() { must(t, f.Close()) })
	_, err = f.Apply(rules)
	must(t, err)
	return f
}

func addresses(h *nettest.Host) []netip.Addr {
	return []netip.Addr{netip.MustParseAddr(h.IP), netip.MustParseAddr(h.IP6)}
}

func run(t *testing.T, input string, command ...string) string {
	t.Helper()
	prerequisite.Programs(t, command[0])
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Stdin = strings.NewReader(input)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %v\n%s", command, err, out)
	}
	return string(out)
}

type flow struct {
	from    *nettest.Host
	to      string
	covered bool
}

// checkFlows verifies that all flows work while the filter is open, and that only the covered ones stop when it is
// armed without a timer.
func checkFlows(t *testing.T, rules Rules, flows []flow) {
	t.Helper()
	f := install(t, rules)
	for _, rules.Mode = range []Mode{Open, Leased} {
		_, err := f.Apply(rules)
		must(t, err)
		var checks sync.WaitGroup
		for _, fl := range flows {
			checks.Go(func() {
				ask, want := fl.from.Ask, rules.Mode == Open || !fl.covered
				if !want {
					ask = fl.from.Probe
				}
				if got := ask("tcp", fl.to); (got.Fail == "") != want {
					t.Errorf("mode %d, %s to %s: got %+v, want an answer: %v", rules.Mode, fl.from.Name, fl.to, got, want)
				}
			})
		}
		checks.Wait()
	}
}

func TestFilter_CoversFencedPodsAndTheirStorage(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	s := nettest.NewStage(t)
	for _, h := range []*nettest.Host{s.A, s.B, s.Far, s.Node, s.Client} {
		for _, port := range []int{80, 2049, 6443} {
			h.Serve("tcp", port)
		}
	}
	rules := Rules{FencedPods: addresses(s.A), ExemptPods: addresses(s.B), TCPPorts: []uint16{6443}}
	for _, server := range []string{"10.244.2.2:2049", "[fd00:244:2::2]:2049", "172.30.0.9:0", "172.30.0.1:2049"} {
		rules.Storage = append(rules.Storage, netip.MustParseAddrPort(server))
	}
	checkFlows(t, rules, []flow{
		{s.A, "10.244.2.2:80", true}, {s.A, "[fd00:244:2::2]:80", true}, {s.A, "10.244.2.2:6443", true},
		{s.A, "10.244.1.3:80", true}, {s.A, "[fd00:244:1::3]:80", true}, {s.A, "172.30.0.1:80", true},
		{s.Far, "10.244.1.2:80", true}, {s.Node, "10.244.1.2:80", true}, {s.B, "[fd00:244:1::2]:80", true},
		{s.B, "10.244.2.2:80", false}, {s.Far, "[fd00:244:1::3]:80", false}, {s.B, "10.244.2.2:2049", true},
		{s.Node, "10.244.2.2:2049", true}, {s.Node, "[fd00:244:2::2]:2049", true}, {s.Node, "10.244.2.2:80", false},
		{s.Node, "172.30.0.9:80", true}, {s.Node, "172.30.0.9:6443", false},
		// A storage server on this host stays available to other hosts.
		{s.Node, "172.30.0.1:2049", true}, {s.Far, "172.30.0.1:2049", false},
	})
}

func TestFilter_WholeHostKeepsEssentialTraffic(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	s := nettest.NewStage(t)
	for _, h := range []*nettest.Host{s.B, s.Far, s.Node} {
		for _, port := range []int{22, 53, 80, 3260, 6443} {
			h.Serve("tcp", port)
		}
	}
	checkFlows(t, Rules{WholeHost: true, ExemptPods: addresses(s.B), TCPPorts: []uint16{6443}}, []flow{
		{s.Node, "10.244.2.2:80", true}, {s.Node, "[fd00:244:2::2]:80", true}, {s.Client, "172.30.0.1:80", true},
		{s.Client, "172.30.0.1:22", false}, {s.Node, "10.244.2.2:22", true},
		{s.Node, "[fd00:244:2::2]:6443", false}, {s.Client, "172.30.0.1:6443", false}, {s.Node, "10.244.2.2:53", false},
		{s.Node, "172.30.0.1:80", false}, {s.Node, "10.244.1.3:80", false}, {s.B, "10.244.2.2:80", false},
		{s.Node, "10.244.1.3:3260", true}, {s.B, "10.244.2.2:3260", true},
	})
	if !s.Client.Pings(nettest.NodeIP) || !s.Client.Pings(nettest.NodeIP6) {
		t.Error("the host does not answer pings")
	}
}

func TestFilter_ServicesInEveryProxyMode(t *testing.T) {
	t.Parallel()
	for _, mode := range modes.All {
		t.Run(mode, func(t *testing.T) {
			if nettest.ParallelProcess(t) {
				return
			}
			if err := modes.Usable(mode); err != nil {
				t.Skip(err)
			}
			s := nettest.NewStage(t)
			backend, err := modes.Open(modes.Options{Mode: mode, ClusterCIDRs: []netip.Prefix{netip.MustParsePrefix(nettest.ClusterCIDR)}, MasqueradeAll: true, Logger: slog.Default()})
			must(t, err)
			defer backend.Close()
			var services []*dataplane.Service
			for i, h := range []*nettest.Host{s.A, s.B, s.Far} {
				h.Serve("tcp", 80)
				services = append(services, &dataplane.Service{
					ID:        dataplane.ID{Namespace: "default", Name: h.Name, Protocol: dataplane.TCP, Family: dataplane.IPv4},
					ClusterIP: netip.AddrFrom4([4]byte{10, 96, 0, byte(1 + i)}), ServicePort: 80, NodePort: uint16(30001 + i),
					Endpoints: []dataplane.Endpoint{{Addr: netip.MustParseAddrPort(h.IP + ":80"), Local: h != s.Far, Ready: true, Serving: true}},
				})
			}
			must(t, backend.Sync(t.Context(), services))
			checkFlows(t, Rules{FencedPods: addresses(s.A), ExemptPods: addresses(s.B), WholeHost: true}, []flow{
				{s.A, "10.96.0.2:80", true}, {s.A, "10.96.0.3:80", true}, {s.B, "10.96.0.1:80", true}, {s.B, "10.96.0.3:80", false},
				{s.Client, "172.30.0.1:30001", true}, {s.Client, "172.30.0.1:30002", false}, {s.Client, "172.30.0.1:30003", false},
				{s.Node, "10.96.0.3:80", true}, {s.Node, "172.30.0.1:30003", true},
			})
		})
	}
}

func TestTimers_KernelEndsTheLeaseOnItsOwn(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	s := nettest.NewStage(t)
	s.Far.Serve("tcp", 80)
	s.Far.Serve("udp", 80)
	const server = "10.244.2.2:80"
	established := s.A.Open("tcp", server)
	rules := Rules{Mode: Leased, FencedPods: addresses(s.A)}
	f := install(t, rules)
	var timers Timers
	begin := time.Now()
	first, err := timers.Start(0)
	must(t, err)
	if got := s.A.Probe("udp", server); got.Fail == "" {
		t.Fatal("an unconfirmed timer let traffic pass")
	}
	must(t, timers.Confirm(first))
	restarted := install(t, rules)
	if got := established.Say(); got.Fail != "" && time.Since(begin) < fencing.Duration {
		t.Fatalf("with a confirmed timer, after a restart: %+v", got)
	}
	if drifted, err := f.main.kernel.Drifted(); err != nil || drifted {
		t.Fatalf("a renewal and a restart changed the generation: %v, %v", drifted, err)
	}

	// Neither a repeated confirmation nor the new timers of restarted processes may extend the lease.
	poll.Until(t, time.Minute, "the timer ends", func() bool {
		ended := timers.Confirm(first) != nil
		_, err := new(Timers).Start(0)
		must(t, err)
		return ended
	})
	if elapsed := time.Since(begin); elapsed < fencing.Duration-100*time.Millisecond {
		t.Errorf("the timer ended after %s, want %s", elapsed, fencing.Duration)
	}
	if got := established.Say(); got.Fail == "" {
		t.Error("an established connection outlasted the lease")
	}

	second, err := timers.Start(time.Since(begin))
	must(t, err)
	must(t, timers.Confirm(second))
	if got := s.A.Ask("udp", server); got.Fail != "" {
		t.Errorf("after a renewal: %+v", got)
	}
	rules.Mode = Closed
	_, err = restarted.Apply(rules)
	must(t, err)
	if got := s.A.Probe("udp", server); got.Fail == "" {
		t.Error("a closed filter let traffic pass while a timer ran")
	}
}

func TestFilter_RepairsChangesByOtherPrograms(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	s := nettest.NewStage(t)
	s.Far.Serve("udp", 80)
	rules := Rules{Mode: Leased, FencedPods: addresses(s.A), WholeHost: true, Storage: []netip.AddrPort{netip.MustParseAddrPort("172.30.0.9:2049")}}
	rules.LeaseTime = 40 * time.Second
	f := install(t, rules)
	_, err := new(Timers).Start(0)
	must(t, err)
	for name, script := range map[string]string{
		"flushed rule set":  "flush ruleset",
		"flushed table":     "flush table inet " + Table,
		"flushed set":       "flush set inet " + Table + " fenced-pods4",
		"reloaded rule set": "flush ruleset\n" + run(t, "", "nft", "list", "ruleset"),
	} {
		run(t, script+"\n", "nft", "-f", "-")
		if repaired, err := f.Apply(rules); err != nil || !repaired {
			t.Errorf("%s: got %v, %v, want a repair", name, repaired, err)
		}
		if got := s.A.Probe("udp", "10.244.2.2:80"); got.Fail == "" {
			t.Errorf("%s: traffic passes after the repair", name)
		}
	}
	run(t, "", "nft", "add", "table", "inet", "other")
	if repaired, err := f.Apply(rules); err != nil || repaired {
		t.Errorf("after a change to another table: got %v, %v, want no repair", repaired, err)
	}
	must(t, f.Remove())
	if _, err := new(Timers).Start(0); err == nil {
		t.Error("a timer started without a table")
	}
	if got := s.A.Ask("udp", "10.244.2.2:80"); got.Fail != "" {
		t.Errorf("after the removal: %+v", got)
	}
}

func TestFilter_StaysClosedDuringAFirewallReload(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	s := nettest.NewStage(t)
	s.Far.Serve("udp", 2049)
	const server = "10.244.2.2:2049"
	f := install(t, Rules{})
	apply := func(mode Mode) {
		_, err := f.Apply(Rules{Mode: mode, WholeHost: true})
		must(t, err)
	}
	for range 2 {
		apply(Closed)
		run(t, "", "nft", "flush", "ruleset")
		if got := s.Node.Probe("udp", server); got.Fail == "" {
			t.Error("traffic passes between a flush and the repair")
		}
		apply(Closed)
		var timers Timers
		timer, err := timers.Start(0)
		must(t, err)
		must(t, timers.Confirm(timer))
		apply(Leased)
		if got := s.Node.Ask("udp", server); got.Fail != "" {
			t.Errorf("after a renewal: %+v", got)
		}
	}
}
