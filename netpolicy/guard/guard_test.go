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
	"time"

	"github.com/google/nftables"

	"github.com/tripod-cluster/tripod/dataplane/nettest"
	"github.com/tripod-cluster/tripod/internal/poll"
	"github.com/tripod-cluster/tripod/netpolicy"
	"github.com/tripod-cluster/tripod/netpolicy/rules"
	"github.com/tripod-cluster/tripod/netrules"
)

func TestMain(m *testing.M) { nettest.Main(m) }

// buffer is a log that a test may read while it is written.
type buffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (b *buffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.Write(p)
}

func (b *buffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.String()
}

// life is one process's Guard.
type life struct {
	*Guard
	log    *buffer
	warned chan string
	stop   func()
}

func start(t *testing.T, file string, leave func() string) *life {
	t.Helper()
	l := &life{log: &buffer{}, warned: make(chan string, 10)}
	var err error
	if l.Guard, err = New(Config{File: file, Bridge: "cni0", Leave: leave, Warn: func(why string) { l.warned <- why }, Log: slog.New(slog.NewTextHandler(l.log, nil))}); err != nil {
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

// denied is the cluster's word that a default deny isolates a pod.
func denied(uid string) *netpolicy.Update {
	return &netpolicy.Update{Any: true, Policies: map[string]*netpolicy.Policy{"test/deny": {}},
		Pods: map[string]*netpolicy.Pod{uid: {Name: "test/" + uid, Ingress: []string{"test/deny"}}}}
}

func addrs(h *nettest.Host) []netip.Addr { return []netip.Addr{netip.MustParseAddr(h.IP)} }

func hasRules(t *testing.T) bool {
	t.Helper()
	tb, err := netrules.OpenTable(netrules.IPv4, rules.Name)
	if err != nil {
		t.Fatal(err)
	}
	defer tb.Close()
	there, err := tb.Exists()
	if err != nil {
		t.Fatal(err)
	}
	return there
}

func admit(t *testing.T, l *life, uid string, a []netip.Addr) {
	t.Helper()
	if err := l.Admit(t.Context(), uid, a); err != nil {
		t.Fatalf("pod %s: %v", uid, err)
	}
}

func TestAPodStartsWhenItsRulesAreThere(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	s := nettest.NewStage(t)
	for _, h := range s.Pods {
		h.Serve("tcp", 80)
	}
	file := filepath.Join(t.TempDir(), "policies.json")
	l := start(t, file, nil)

	// A cluster without policies has no records, and no rules.
	l.Update(&netpolicy.Update{Whole: true})
	admit(t, l, "a", addrs(s.A))
	if hasRules(t) {
		t.Error("there are rules without a policy")
	}

	// With one, a pod waits for its record.
	l.Update(&netpolicy.Update{Any: true, Pods: map[string]*netpolicy.Pod{"a": {Name: "test/a"}}})
	admitted := make(chan error, 1)
	go func() { admitted <- l.Admit(t.Context(), "b", addrs(s.B)) }()
	poll.Until(t, time.Minute, "pod b to wait", func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		return l.addrs["b"] != nil
	})
	select {
	case err := <-admitted:
		t.Fatalf("admitted before the cluster spoke of it: %v", err)
	default:
	}
	l.Update(denied("b"))
	if err := <-admitted; err != nil {
		t.Fatal(err)
	}
	if a := s.A.Ask("tcp", s.B.IP+":80"); a.Fail != "timeout" {
		t.Errorf("b is isolated and was asked: %+v", a)
	}
	if a := s.A.Ask("tcp", "["+s.B.IP6+"]:80"); a.Fail != "timeout" {
		t.Errorf("b is isolated and was asked at an address that the cluster does not know: %+v", a)
	}
	if a := s.B.Ask("tcp", s.A.IP+":80"); a.Who != "a" {
		t.Errorf("a is not isolated: %+v", a)
	}

	// The cluster forgets it, by force: it stays isolated until its last process has ended.
	l.Update(&netpolicy.Update{Any: true, Pods: map[string]*netpolicy.Pod{"b": nil}, Policies: map[string]*netpolicy.Policy{"test/deny": nil}})
	admit(t, l, "a", addrs(s.A))
	if a := s.A.Ask("tcp", s.B.IP+":80"); a.Fail != "timeout" {
		t.Errorf("b still runs and is not isolated any more: %+v", a)
	}
	l.Forget("b")
	poll.Until(t, time.Minute, "the rules to go", func() bool { return !hasRules(t) })
	if a := s.A.Ask("tcp", s.B.IP+":80"); a.Who != "b" {
		t.Errorf("the address is another pod's now: %+v", a)
	}
}

func TestRulesOutliveTheProcessAndAreKnownAfterAReboot(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	file := filepath.Join(t.TempDir(), "policies.json")
	a := []netip.Addr{netip.MustParseAddr("10.244.1.2")}
	l := start(t, file, nil)
	l.Update(denied("a"))
	admit(t, l, "a", a)
	l.stop()
	if !hasRules(t) {
		t.Fatal("the rules ended with the process")
	}

	// A reboot: the kernel is empty, and no peer answers.
	if err := Remove(); err != nil {
		t.Fatal(err)
	}
	l = start(t, file, nil)
	l.Deaf(errors.New("no peer answers"), false)
	admit(t, l, "a", []netip.Addr{netip.MustParseAddr("10.244.1.9")})
	if !hasRules(t) {
		t.Error("the pod started without its rules")
	}
	if v := l.Decide(netpolicy.Conn{From: netip.MustParseAddr("10.0.0.1"), To: netip.MustParseAddr("10.244.1.9"), Protocol: netpolicy.TCP, Port: 80}); v.Allowed() {
		t.Errorf("%+v", v)
	}

	// Somebody loads another rule set.
	c, err := nftables.New()
	if err != nil {
		t.Fatal(err)
	}
	c.FlushRuleset()
	if err := c.Flush(); err != nil {
		t.Fatal(err)
	}
	poll.Until(t, time.Minute, "the rules to come back", func() bool { return hasRules(t) })
}

func TestNodesOfAnOlderClusterGoOnAndSaySo(t *testing.T) {
	l := start(t, filepath.Join(t.TempDir(), "policies.json"), nil)
	l.Deaf(errors.New("the server could not find the requested resource"), true)
	admit(t, l, "a", []netip.Addr{netip.MustParseAddr("10.244.1.2")})
	if s := l.Status(); s.Problem != "" || !strings.Contains(s.Note, "upgrade controld") {
		t.Errorf("%+v", s)
	}
}

func TestPoliciesAreLeftToWhoMakesTheNetwork(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	var mu sync.Mutex
	other := ""
	l := start(t, filepath.Join(t.TempDir(), "policies.json"), func() string { mu.Lock(); defer mu.Unlock(); return other })
	l.Update(denied("a"))
	admit(t, l, "a", []netip.Addr{netip.MustParseAddr("10.244.1.2")})
	mu.Lock()
	other = "10-calico.conflist"
	mu.Unlock()
	poll.Until(t, time.Minute, "the rules to go", func() bool { return !hasRules(t) })
	if s := l.Status(); !strings.Contains(s.Note, "10-calico.conflist") {
		t.Errorf("%+v", s)
	}
	if why := <-l.warned; !strings.Contains(why, "10-calico.conflist") {
		t.Errorf("told %q", why)
	}
}

// A node that never heard of policies may be new, and the peer about to answer; or no peer may be there, as often before
// nodes knew policies.
func TestANewNodeWaitsForThePeerThatItReaches(t *testing.T) {
	g, err := New(Config{File: filepath.Join(t.TempDir(), "policies.json"), Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer g.close()
	g.began = time.Now().Add(-time.Hour)
	waits := func() error {
		g.mu.Lock()
		defer g.mu.Unlock()
		return g.waits("a", new(uint64))
	}
	if waits() == nil {
		t.Error("a pod starts before the peer has answered")
	}
	g.Deaf(errors.New("connection refused"), false)
	if err := waits(); err != nil {
		t.Errorf("a pod waits for peers that are away: %v", err)
	}
}

func TestADamagedFileIsToldAndReplaced(t *testing.T) {
	file := filepath.Join(t.TempDir(), "policies.json")
	if err := os.WriteFile(file, []byte(`{"any": tr`), 0o600); err != nil {
		t.Fatal(err)
	}
	l := start(t, file, nil)
	if !strings.Contains(l.log.String(), "cannot be read") {
		t.Errorf("log: %s", l.log)
	}
	l.Update(denied("a"))
	admit(t, l, "a", []netip.Addr{netip.MustParseAddr("10.244.1.2")})
	l.stop()
	if l = start(t, file, nil); l.now() == nil {
		t.Error("nothing is known after a restart")
	}
}

func TestAPodThatNoPolicyIsolatesStartsWhereTheKernelRefusesRules(t *testing.T) {
	l := start(t, filepath.Join(t.TempDir(), "policies.json"), nil)
	u := denied("isolated")
	u.Pods["free"] = &netpolicy.Pod{Name: "test/free"}
	// An element of another form than its set's: what this kernel refuses, as another one refuses what it does not know.
	u.Policies["test/deny"] = &netpolicy.Policy{Ingress: []netpolicy.Rule{{Anyone: true, Named: []string{"odd"}}}}
	u.Sets = map[string]*netpolicy.SetChange{"odd": {Add: []netpolicy.Member{{Addr: netip.MustParseAddr("10.244.1.9")}}}}
	l.Update(u)
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	waiting := make(chan error, 1)
	go func() {
		waiting <- l.Admit(ctx, "isolated", []netip.Addr{netip.MustParseAddr("10.244.1.2")})
	}()
	poll.Until(t, time.Minute, "the kernel to refuse", func() bool { return strings.Contains(l.Status().Problem, "not in force") })
	if err := l.Admit(ctx, "free", []netip.Addr{netip.MustParseAddr("10.244.1.3")}); err != nil {
		t.Errorf("no policy is about it, and it does not start: %v", err)
	}
	select {
	case err := <-waiting:
		t.Errorf("the isolated pod waits no more: %v", err)
	default:
	}
}

// A pod that was deleted by force, or that another peer has not heard of yet, has its last process still: what was allowed
// goes on, also where no other pod of the node has the same policies.
func TestAPodThatIsForgottenKeepsWhatItMay(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	s := nettest.NewStage(t)
	s.B.Serve("tcp", 80)
	s.B.Serve("tcp", 81)
	l := start(t, filepath.Join(t.TempDir(), "policies.json"), nil)
	u := denied("b")
	u.Policies["test/deny"] = &netpolicy.Policy{Ingress: []netpolicy.Rule{{Peers: "a", Ports: []netpolicy.Ports{{Protocol: netpolicy.TCP, First: 80, Last: 80}}}}}
	u.Sets = map[string]*netpolicy.SetChange{"a": {Add: []netpolicy.Member{{Addr: addrs(s.A)[0]}}}}
	l.Update(u)
	admit(t, l, "b", addrs(s.B))
	l.Update(&netpolicy.Update{Whole: true, Any: true, Pods: map[string]*netpolicy.Pod{"c": {Name: "test/c"}}})
	admit(t, l, "c", addrs(s.C)) // the kernel has the change now
	if a := s.A.Ask("tcp", s.B.IP+":80"); a.Who != "b" {
		t.Errorf("what was allowed: %+v", a)
	}
	if a := s.A.Ask("tcp", s.B.IP+":81"); a.Fail != "timeout" {
		t.Errorf("what was not: %+v", a)
	}
}

// The first policy of the cluster came while the host was down. What is on disk knows of none.
func TestAfterARestartAPeerThatIsThereHasTheFirstWord(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	file := filepath.Join(t.TempDir(), "policies.json")
	l := start(t, file, nil)
	l.Update(&netpolicy.Update{Whole: true})
	l.stop()
	if _, err := os.Stat(file); err != nil {
		t.Fatal(err)
	}
	a := []netip.Addr{netip.MustParseAddr("10.244.1.2")}
	l = start(t, file, nil)
	admitted := make(chan error, 1)
	go func() { admitted <- l.Admit(t.Context(), "a", a) }()
	poll.Until(t, time.Minute, "pod a to ask", func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		return l.addrs["a"] != nil
	})
	l.Update(denied("a"))
	if err := <-admitted; err != nil {
		t.Fatal(err)
	}
	if !hasRules(t) {
		t.Error("the pod started by what was known before the restart")
	}
	l.stop()

	l = start(t, file, nil)
	l.Deaf(errors.New("connection refused"), false)
	admit(t, l, "a", a) // by what is on disk: nobody has a newer word
}

// A cluster gains IPv6: a is older than that, b has both families, and the cluster has heard of only one of b's addresses.
func TestAPodStartsWhenRulesKnowAllItsAddresses(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	s := nettest.NewStage(t)
	for _, h := range s.Pods {
		h.Serve("tcp", 80)
	}
	l := start(t, filepath.Join(t.TempDir(), "policies.json"), nil)
	u := denied("b")
	u.Pods["b"].Addrs = addrs(s.B)
	u.Pods["a"], u.Pods["c"] = &netpolicy.Pod{Name: "test/a"}, &netpolicy.Pod{Name: "test/c"}
	l.Update(u)
	admit(t, l, "a", addrs(s.A))
	admit(t, l, "c", []netip.Addr{netip.MustParseAddr(s.C.IP6)})
	admit(t, l, "b", append(addrs(s.B), netip.MustParseAddr(s.B.IP6)))
	var wg sync.WaitGroup
	for _, x := range []struct {
		from     *nettest.Host
		to, fail string
	}{{s.A, s.B.IP, "timeout"}, {s.C, s.B.IP6, "timeout"}, {s.B, s.A.IP, ""}, {s.B, s.C.IP6, ""}} {
		wg.Go(func() {
			if a := x.from.Ask("tcp", net.JoinHostPort(x.to, "80")); a.Fail != x.fail {
				t.Errorf("%s asking %s: %+v", x.from.Name, x.to, a)
			}
		})
	}
	wg.Wait()
}

func TestSwitchedOffNothingIsLeftAndNobodyWaits(t *testing.T) {
	file := filepath.Join(t.TempDir(), "policies.json")
	a := []netip.Addr{netip.MustParseAddr("10.244.1.2")}
	l := start(t, file, nil)
	l.Update(denied("a"))
	admit(t, l, "a", a)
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
	if _, err := os.Stat(file); err == nil || hasRules(t) || !strings.Contains(g.Status().Note, "network.policies") {
		t.Errorf("file: %v, rules: %v, %+v", err, hasRules(t), g.Status())
	}
}

// A reload of nftables.service brings back whatever was in the kernel when the operator saved the rule set.
func TestASavedCopyOfRulesThatAreOverIsRemoved(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	l := start(t, filepath.Join(t.TempDir(), "policies.json"), nil)
	l.Update(&netpolicy.Update{Whole: true})
	c := &nftables.Conn{}
	c.AddTable(&nftables.Table{Family: nftables.TableFamilyIPv4, Name: rules.Name})
	if err := c.Flush(); err != nil {
		t.Fatal(err)
	}
	poll.Until(t, time.Minute, "the copy to go", func() bool { return !hasRules(t) })
}
