package guard

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/nftables"

	"github.com/tripod-cluster/tripod/dataplane/netpolicy"
	"github.com/tripod-cluster/tripod/dataplane/netpolicy/rules"
	"github.com/tripod-cluster/tripod/dataplane/netrules"
	"github.com/tripod-cluster/tripod/dataplane/nettest"
	"github.com/tripod-cluster/tripod/internal/host/statefile"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

func TestMain(m *testing.M) { nettest.Main(m) }

// logBuffer is a log that a test may read while it is written.
type logBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (b *logBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.Write(p)
}

func (b *logBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.String()
}

// runningGuard is a Guard for one simulated run of noded.
type runningGuard struct {
	*Guard
	log      *logBuffer
	warnings chan string
	stop     func()
}

func startGuard(t *testing.T, file string, otherCNI func() string) *runningGuard {
	t.Helper()
	l := &runningGuard{log: &logBuffer{}, warnings: make(chan string, 10)}
	var err error
	if l.Guard, err = New(Config{File: file, Bridge: "cni0", Leave: otherCNI, Warn: func(why string) { l.warnings <- why }, Log: slog.New(slog.NewTextHandler(l.log, nil))}); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err := l.Run(ctx); err != nil {
			t.Error(err)
		}
	}()
	l.stop = sync.OnceFunc(func() { cancel(); <-done })
	t.Cleanup(func() {
		l.stop()
		if err := Remove(); err != nil {
			t.Error(err)
		}
	})
	return l
}

// defaultDeny returns an update in which a default-deny policy isolates a pod.
func defaultDeny(uid string) *netpolicy.Update {
	return &netpolicy.Update{Any: true, Policies: map[string]*netpolicy.Policy{"test/deny": {}},
		Pods: map[string]*netpolicy.Pod{uid: {Name: "test/" + uid, Ingress: []string{"test/deny"}}}}
}

func hostAddrs(h *nettest.Host) []netip.Addr { return []netip.Addr{netip.MustParseAddr(h.IP)} }

func kernelHasPolicyRules(t *testing.T) bool {
	t.Helper()
	tb, err := netrules.OpenTable(netrules.IPv4, rules.Name)
	if err != nil {
		t.Fatal(err)
	}
	defer tb.Close()
	exists, err := tb.Exists()
	if err != nil {
		t.Fatal(err)
	}
	return exists
}

func mustAdmitPod(t *testing.T, l *runningGuard, uid string, a []netip.Addr) {
	t.Helper()
	if err := l.Admit(t.Context(), uid, a); err != nil {
		t.Fatalf("pod %s: %v", uid, err)
	}
}

func TestAdmit_WaitsForRules(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	s := nettest.NewStage(t)
	for _, h := range s.Pods {
		h.Serve("tcp", 80)
	}
	file := filepath.Join(t.TempDir(), "policies.json")
	l := startGuard(t, file, nil)

	// Without policies, the State lists no pods and no rules are written.
	l.Update(&netpolicy.Update{Whole: true})
	mustAdmitPod(t, l, "a", hostAddrs(s.A))
	if kernelHasPolicyRules(t) {
		t.Error("there are rules without a policy")
	}

	// Once a policy exists, a pod waits until the State lists it.
	l.Update(&netpolicy.Update{Any: true, Pods: map[string]*netpolicy.Pod{"a": {Name: "test/a"}}})
	admitted := make(chan error, 1)
	go func() { admitted <- l.Admit(t.Context(), "b", hostAddrs(s.B)) }()
	poll.Until(t, time.Minute, "pod b to wait", func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		return l.podIPsByUID["b"] != nil
	})
	select {
	case err := <-admitted:
		t.Fatalf("Admit returned %v before the State listed the pod, want it to block", err)
	default:
	}
	l.Update(defaultDeny("b"))
	if err := <-admitted; err != nil {
		t.Fatal(err)
	}
	if a := s.A.Ask("tcp", s.B.IP+":80"); a.Fail != "timeout" {
		t.Errorf("connection to isolated pod b: got %+v, want a timeout", a)
	}
	if a := s.A.Ask("tcp", "["+s.B.IP6+"]:80"); a.Fail != "timeout" {
		t.Errorf("connection to an unlisted address of isolated pod b: got %+v, want a timeout", a)
	}
	if a := s.B.Ask("tcp", s.A.IP+":80"); a.Who != "a" {
		t.Errorf("connection to unisolated pod a: got %+v, want a response", a)
	}

	// A force-deleted pod stays isolated until its last process exits.
	l.Update(&netpolicy.Update{Any: true, Pods: map[string]*netpolicy.Pod{"b": nil}, Policies: map[string]*netpolicy.Policy{"test/deny": nil}})
	mustAdmitPod(t, l, "a", hostAddrs(s.A))
	if a := s.A.Ask("tcp", s.B.IP+":80"); a.Fail != "timeout" {
		t.Errorf("connection to force-deleted pod b: got %+v, want a timeout", a)
	}
	l.Forget("b")
	poll.Until(t, time.Minute, "the rules to go", func() bool { return !kernelHasPolicyRules(t) })
	if a := s.A.Ask("tcp", s.B.IP+":80"); a.Who != "b" {
		t.Errorf("connection to the released address: got %+v, want a response", a)
	}
}

func TestGuard_RulesSurviveRestartAndReboot(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	file := filepath.Join(t.TempDir(), "policies.json")
	a := []netip.Addr{netip.MustParseAddr("10.244.1.2")}
	l := startGuard(t, file, nil)
	l.Update(defaultDeny("a"))
	mustAdmitPod(t, l, "a", a)
	l.stop()
	if !kernelHasPolicyRules(t) {
		t.Fatal("the rules were removed on exit, want them kept")
	}

	// Simulate a reboot: the kernel has no rules and no peer is reachable.
	if err := Remove(); err != nil {
		t.Fatal(err)
	}
	l = startGuard(t, file, nil)
	l.Disconnected(errors.New("no peer answers"))
	mustAdmitPod(t, l, "a", []netip.Addr{netip.MustParseAddr("10.244.1.9")})
	if !kernelHasPolicyRules(t) {
		t.Error("the pod started without its rules")
	}
	if v := l.Decide(netpolicy.Conn{From: netip.MustParseAddr("10.0.0.1"), To: netip.MustParseAddr("10.244.1.9"), Protocol: netpolicy.TCP, Port: 80}); v.Allowed() {
		t.Errorf("got %+v, want the connection denied", v)
	}

	// Another program flushes the ruleset.
	c, err := nftables.New()
	if err != nil {
		t.Fatal(err)
	}
	c.FlushRuleset()
	if err := c.Flush(); err != nil {
		t.Fatal(err)
	}
	poll.Until(t, time.Minute, "the rules to come back", func() bool { return kernelHasPolicyRules(t) })
}

func TestGuard_DefersToThirdPartyCNI(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	var mu sync.Mutex
	other := ""
	l := startGuard(t, filepath.Join(t.TempDir(), "policies.json"), func() string { mu.Lock(); defer mu.Unlock(); return other })
	l.Update(defaultDeny("a"))
	mustAdmitPod(t, l, "a", []netip.Addr{netip.MustParseAddr("10.244.1.2")})
	mu.Lock()
	other = "10-calico.conflist"
	mu.Unlock()
	poll.Until(t, time.Minute, "the rules to go", func() bool { return !kernelHasPolicyRules(t) })
	if s := l.Status(); !strings.Contains(s.Note, "10-calico.conflist") {
		t.Errorf("got status %+v, want a note that names the CNI", s)
	}
	if why := <-l.warnings; !strings.Contains(why, "10-calico.conflist") {
		t.Errorf("got warning %q, want it to name the CNI", why)
	}
}

// On a node without policy state, pods wait for a reachable peer to respond. If no peer is reachable they start, as in
// releases without policy support.
func TestAdmit_NewNodeWaitsForReachablePeer(t *testing.T) {
	g, err := New(Config{File: filepath.Join(t.TempDir(), "policies.json"), Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer g.close()
	g.startedAt = time.Now().Add(-time.Hour)
	waits := func() error {
		g.mu.Lock()
		defer g.mu.Unlock()
		return g.podAdmissionWaitReason("a", new(uint64))
	}
	if waits() == nil {
		t.Error("a pod starts before the peer has answered")
	}
	g.Disconnected(errors.New("connection refused"))
	if err := waits(); err != nil {
		t.Errorf("with no reachable peer: got %v, want the pod admitted", err)
	}
}

func TestGuard_ReportsAndRewritesCorruptStateFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "policies.json")
	if err := os.WriteFile(file, []byte(`{"any": tr`), 0o600); err != nil {
		t.Fatal(err)
	}
	l := startGuard(t, file, nil)
	if !strings.Contains(l.log.String(), "cannot be read") {
		t.Errorf("got log %q, want a warning about the unreadable file", l.log)
	}
	l.Update(defaultDeny("a"))
	mustAdmitPod(t, l, "a", []netip.Addr{netip.MustParseAddr("10.244.1.2")})
	l.stop()
	if l = startGuard(t, file, nil); l.snapshotStateToEnforce() == nil {
		t.Error("got no state after a restart, want the rewritten file loaded")
	}
}

func TestGuard_SavesAgainAfterAFailure(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	dir := filepath.Join(t.TempDir(), "missing")
	file := filepath.Join(dir, "policies.json")
	l := startGuard(t, file, nil)
	l.Update(defaultDeny("a"))
	mustAdmitPod(t, l, "a", []netip.Addr{netip.MustParseAddr("10.244.1.2")})
	poll.Until(t, time.Minute, "the save to fail", func() bool { return strings.Contains(l.log.String(), "cannot save") })
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	poll.Until(t, time.Minute, "the state to be saved without another change", func() bool {
		saved, err := statefile.Read[netpolicy.State](file)
		return err == nil && saved.Pods["a"] != nil
	})
}

func TestAdmit_UnisolatedPodDespiteRuleError(t *testing.T) {
	l := startGuard(t, filepath.Join(t.TempDir(), "policies.json"), nil)
	u := defaultDeny("isolated")
	u.Pods["free"] = &netpolicy.Pod{Name: "test/free"}
	// An element of the wrong type makes the kernel reject the rules, as a kernel that lacks a feature would.
	u.Policies["test/deny"] = &netpolicy.Policy{Ingress: []netpolicy.Rule{{Anyone: true, Named: []string{"odd"}}}}
	u.Sets = map[string]*netpolicy.SetChange{"odd": {Add: []netpolicy.Member{{Addr: netip.MustParseAddr("10.244.1.9")}}}}
	l.Update(u)
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	waiting := make(chan error, 1)
	go func() {
		waiting <- l.Admit(ctx, "isolated", []netip.Addr{netip.MustParseAddr("10.244.1.2")})
	}()
	poll.Until(t, time.Minute, "the kernel to refuse", func() bool { return strings.Contains(l.Status().Problem, "are not enforced: ") })
	if err := l.Admit(ctx, "free", []netip.Addr{netip.MustParseAddr("10.244.1.3")}); err != nil {
		t.Errorf("Admit of a pod that no policy selects: got %v, want nil", err)
	}
	select {
	case err := <-waiting:
		t.Errorf("Admit of the isolated pod returned %v, want it to block", err)
	default:
	}
}

// A running pod may vanish from the State after a force deletion, or because another peer does not know it yet. Its
// policies still apply, even if no other local pod has them.
func TestGuard_DeletedPodKeepsPolicies(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	s := nettest.NewStage(t)
	s.B.Serve("tcp", 80)
	s.B.Serve("tcp", 81)
	l := startGuard(t, filepath.Join(t.TempDir(), "policies.json"), nil)
	u := defaultDeny("b")
	u.Policies["test/deny"] = &netpolicy.Policy{Ingress: []netpolicy.Rule{{Peers: "a", Ports: []netpolicy.Ports{{Protocol: netpolicy.TCP, First: 80, Last: 80}}}}}
	u.Sets = map[string]*netpolicy.SetChange{"a": {Add: []netpolicy.Member{{Addr: hostAddrs(s.A)[0]}}}}
	l.Update(u)
	mustAdmitPod(t, l, "b", hostAddrs(s.B))
	l.Update(&netpolicy.Update{Whole: true, Any: true, Pods: map[string]*netpolicy.Pod{"c": {Name: "test/c"}}})
	mustAdmitPod(t, l, "c", hostAddrs(s.C)) // The kernel now has the update.
	if a := s.A.Ask("tcp", s.B.IP+":80"); a.Who != "b" {
		t.Errorf("allowed port: got %+v, want a response from b", a)
	}
	if a := s.A.Ask("tcp", s.B.IP+":81"); a.Fail != "timeout" {
		t.Errorf("denied port: got %+v, want a timeout", a)
	}
}

// The cluster's first policy was created while the host was down, so the saved state has none.
func TestAdmit_PrefersPeerOverSavedState(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	file := filepath.Join(t.TempDir(), "policies.json")
	l := startGuard(t, file, nil)
	l.Update(&netpolicy.Update{Whole: true})
	l.stop()
	if _, err := os.Stat(file); err != nil {
		t.Fatal(err)
	}
	a := []netip.Addr{netip.MustParseAddr("10.244.1.2")}
	l = startGuard(t, file, nil)
	admitted := make(chan error, 1)
	go func() { admitted <- l.Admit(t.Context(), "a", a) }()
	poll.Until(t, time.Minute, "pod a to call Admit", func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		return l.podIPsByUID["a"] != nil
	})
	l.Update(defaultDeny("a"))
	if err := <-admitted; err != nil {
		t.Fatal(err)
	}
	if !kernelHasPolicyRules(t) {
		t.Error("the pod was admitted with the stale saved state")
	}
	l.stop()

	l = startGuard(t, file, nil)
	l.Disconnected(errors.New("connection refused"))
	mustAdmitPod(t, l, "a", a) // With no reachable peer, the saved state applies.
}

// During a conversion to dual-stack, pod a has only IPv4. Pod b has both families, but the API lists only one of its
// addresses.
func TestAdmit_CoversAllPodAddresses(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	s := nettest.NewStage(t)
	for _, h := range s.Pods {
		h.Serve("tcp", 80)
	}
	l := startGuard(t, filepath.Join(t.TempDir(), "policies.json"), nil)
	u := defaultDeny("b")
	u.Pods["b"].Addrs = hostAddrs(s.B)
	u.Pods["a"], u.Pods["c"] = &netpolicy.Pod{Name: "test/a"}, &netpolicy.Pod{Name: "test/c"}
	l.Update(u)
	mustAdmitPod(t, l, "a", hostAddrs(s.A))
	mustAdmitPod(t, l, "c", []netip.Addr{netip.MustParseAddr(s.C.IP6)})
	mustAdmitPod(t, l, "b", append(hostAddrs(s.B), netip.MustParseAddr(s.B.IP6)))
	var wg sync.WaitGroup
	for _, x := range []struct {
		from     *nettest.Host
		to, fail string
	}{{s.A, s.B.IP, "timeout"}, {s.C, s.B.IP6, "timeout"}, {s.B, s.A.IP, ""}, {s.B, s.C.IP6, ""}} {
		wg.Go(func() {
			if a := x.from.Ask("tcp", net.JoinHostPort(x.to, "80")); a.Fail != x.fail {
				t.Errorf("%s to %s: got %+v, want failure %q", x.from.Name, x.to, a, x.fail)
			}
		})
	}
	wg.Wait()
}

func TestGuard_RemovesRulesAndStateFileWhenDisabled(t *testing.T) {
	file := filepath.Join(t.TempDir(), "policies.json")
	a := []netip.Addr{netip.MustParseAddr("10.244.1.2")}
	l := startGuard(t, file, nil)
	l.Update(defaultDeny("a"))
	mustAdmitPod(t, l, "a", a)
	l.stop()
	g, err := New(Config{File: file, Off: true, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if err := errors.Join(g.Admit(ended, "b", a), g.Run(ended)); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(file); err == nil || kernelHasPolicyRules(t) || !strings.Contains(g.Status().Note, "network.policies") {
		t.Errorf("got stat error %v, rules %v, status %+v; want no file, no rules and a note", err, kernelHasPolicyRules(t), g.Status())
	}
}

// A reload of nftables.service brings back whatever was in the kernel when the operator saved the rule set.
func TestGuard_RemovesRestoredStaleTable(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	l := startGuard(t, filepath.Join(t.TempDir(), "policies.json"), nil)
	l.Update(&netpolicy.Update{Whole: true})
	c := &nftables.Conn{}
	c.AddTable(&nftables.Table{Family: nftables.TableFamilyIPv4, Name: rules.Name})
	if err := c.Flush(); err != nil {
		t.Fatal(err)
	}
	poll.Until(t, time.Minute, "the copy to go", func() bool { return !kernelHasPolicyRules(t) })
}

func TestAdmit_WaitsForABusyPeer(t *testing.T) {
	for waited, wantWait := range map[time.Duration]bool{14 * time.Second: true, initialSyncTimeout: false} {
		synctest.Test(t, func(t *testing.T) {
			g := &Guard{cfg: Config{Leave: func() string { return "" }}, state: &netpolicy.State{}, startedAt: time.Now().Add(-waited)}
			if reason := g.podAdmissionWaitReason("a", new(uint64)); (reason != nil) != wantWait {
				t.Errorf("after %s without an answer: got the reason %v, want waiting to be %t", waited, reason, wantWait)
			}
		})
	}
}

func TestPoliciesPossible_UnlessTheFeedSaysThatThereAreNone(t *testing.T) {
	otherCNI := ""
	g := &Guard{cfg: Config{Leave: func() string { return otherCNI }}, changed: make(chan struct{})}
	none := func() { g.Update(&netpolicy.Update{Whole: true}) }
	for _, c := range []struct {
		what string
		do   func()
		want bool
	}{
		{"before the first update", func() {}, true},
		{"without policies", none, false},
		{"while disconnected", func() { g.Disconnected(errors.New("closed")) }, true},
		{"with a policy", func() { g.Update(defaultDeny("p")) }, true},
		{"with a third-party CNI", func() { none(); otherCNI = "calico" }, true},
	} {
		c.do()
		if got := g.PoliciesPossible(); got != c.want {
			t.Errorf("%s: got %t, want %t", c.what, got, c.want)
		}
	}
}
