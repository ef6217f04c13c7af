package clusterdns

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/miekg/dns"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"

	"github.com/tripod-cluster/tripod/dataplane/nettest"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

func TestMain(m *testing.M) { nettest.Main(m) }

// own makes lo have addr until the test ends.
func own(t testing.TB, addr string) {
	t.Helper()
	lo, err := netlink.LinkByName("lo")
	if err == nil {
		err = netlink.LinkSetUp(lo)
	}
	if err != nil {
		t.Fatal(err)
	}
	a, err := netlink.ParseAddr(addr + "/32")
	if err == nil {
		err = netlink.AddrAdd(lo, a)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = netlink.AddrDel(lo, a) })
}

const here = "10.96.0.10"

// rig is a server on its address; stop ends it.
type rig struct {
	*Server
	conf string // resolv.conf
	stop func()
}

func run(t testing.TB, change func(*Config)) *rig {
	t.Helper()
	r := &rig{conf: filepath.Join(t.TempDir(), "resolv.conf")}
	cfg := Config{Addr: netip.MustParseAddr(here), Domain: "cluster.local", ResolvConf: r.conf}
	if change != nil {
		change(&cfg)
	}
	var err error
	if r.Server, err = New(cfg); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- r.Run(ctx) }()
	stopped := false
	r.stop = func() {
		if !stopped {
			stopped = true
			cancel()
			if err := <-done; err != nil {
				t.Errorf("Run ended with %v", err)
			}
		}
	}
	t.Cleanup(r.stop)
	poll.Until(t, time.Minute, "listening", func() bool { return *r.problem.Load() == nil })
	return r
}

// ask sends one question and returns the whole answer.
func ask(t testing.TB, proto, name string, kind uint16, change ...func(*dns.Msg)) *dns.Msg {
	t.Helper()
	m := new(dns.Msg).SetQuestion(name, kind)
	for _, c := range change {
		c(m)
	}
	c := dns.Client{Net: proto, Timeout: 20 * time.Second}
	r, _, err := c.Exchange(m, here+":53")
	if err != nil {
		t.Fatalf("%s %s: %v", proto, name, err)
	}
	return r
}

func line(m *dns.Msg) string {
	out := []string{dns.RcodeToString[m.Rcode]}
	for _, rr := range m.Answer {
		out = append(out, strings.TrimPrefix(rr.String(), rr.Header().String()))
	}
	return strings.Join(out, " ")
}

func fill(s *Server, pods int) {
	var eps []string
	for i := range pods {
		eps = append(eps, fmt.Sprintf("10.244.%d.%d", i/250, i%250+1))
	}
	s.Update("default", "web", service("web", corev1.ServiceSpec{ClusterIPs: []string{"None"}}), []*discoveryv1.EndpointSlice{endpoints(v4, eps...)})
	s.Update("default", "kubernetes", service("kubernetes", corev1.ServiceSpec{ClusterIPs: []string{"10.96.0.1"}}), nil)
	s.Ready()
}

func TestOverUDPAndTCP(t *testing.T) {
	r := run(t, nil) // listens before any interface has the address
	own(t, here)
	fill(r.Server, 100)
	for _, proto := range []string{"udp", "tcp"} {
		m := ask(t, proto, "kubernetes.default.svc.cluster.local.", dns.TypeA)
		if got := line(m); got != "NOERROR 10.96.0.1" || !m.Authoritative || !m.RecursionAvailable || m.Answer[0].Header().Ttl != 1 {
			t.Errorf("%s: %v", proto, m)
		}
		m = ask(t, proto, "gone.default.svc.cluster.local.", dns.TypeA)
		if len(m.Ns) != 1 || m.Rcode != dns.RcodeNameError || m.Ns[0].Header().Name != "cluster.local." || m.Ns[0].Header().Rrtype != dns.TypeSOA {
			t.Errorf("%s: a name that is not there: %v", proto, m)
		}
	}
	size := func(n uint16) func(*dns.Msg) { return func(m *dns.Msg) { m.SetEdns0(n, false) } }
	for _, c := range []struct {
		what, proto string
		change      []func(*dns.Msg)
		whole       bool
	}{
		{"512 bytes", "udp", nil, false},
		{"1232 bytes", "udp", []func(*dns.Msg){size(1232)}, false},
		{"4096 bytes", "udp", []func(*dns.Msg){size(4096)}, true},
		{"no limit", "tcp", nil, true},
	} {
		m := ask(t, c.proto, "web.default.svc.cluster.local.", dns.TypeA, c.change...)
		if m.Truncated == c.whole || (len(m.Answer) == 100) != c.whole || len(m.Answer) == 0 || (m.IsEdns0() != nil) != (c.change != nil) {
			t.Errorf("%s: %d addresses, truncated: %v, EDNS: %v", c.what, len(m.Answer), m.Truncated, m.IsEdns0())
		}
	}
	first := map[string]bool{}
	poll.Until(t, time.Minute, "another address to come first", func() bool {
		first[line(ask(t, "tcp", "web.default.svc.cluster.local.", dns.TypeA))] = true
		return len(first) > 1
	})
	if m := ask(t, "udp", ".", dns.TypeA, func(m *dns.Msg) { m.SetEdns0(1232, false); m.IsEdns0().SetVersion(1) }); m.Rcode != dns.RcodeBadVers {
		t.Errorf("a later version of EDNS: %v", m)
	}
}

// upstreamServer is one of the host's name servers; it counts questions.
func upstreamServer(t *testing.T, addr string) *atomic.Int64 {
	t.Helper()
	var asked atomic.Int64
	serveNames(t, addr, func(w dns.ResponseWriter, req *dns.Msg) {
		asked.Add(1)
		m := new(dns.Msg).SetReply(req)
		name := req.Question[0].Name
		switch name {
		case "www.example.com.":
			m.Answer = append(m.Answer, &dns.A{Hdr: dns.RR_Header{Name: name, Rrtype: dns.TypeA, Class: dns.ClassINET, Ttl: 300}, A: net.ParseIP("192.0.2.80")})
		case "large.example.com.":
			for i := range 200 {
				m.Answer = append(m.Answer, &dns.A{Hdr: dns.RR_Header{Name: name, Rrtype: dns.TypeA, Class: dns.ClassINET, Ttl: 300}, A: net.IPv4(192, 0, 2, byte(i))})
			}
			if w.RemoteAddr().Network() == "udp" {
				m.Truncate(1232)
			}
		case "broken.example.com.":
			m.Rcode = dns.RcodeServerFailure
		default:
			m.Rcode = dns.RcodeNameError
		}
		_ = w.WriteMsg(m)
	})
	return &asked
}

// serveNames runs a name server at addr until the test ends.
func serveNames(t *testing.T, addr string, h dns.HandlerFunc) {
	t.Helper()
	own(t, addr)
	for _, proto := range []string{"udp", "tcp"} {
		up := make(chan struct{})
		s := &dns.Server{Addr: addr + ":53", Net: proto, Handler: h, NotifyStartedFunc: func() { close(up) }}
		ended := make(chan error, 1)
		go func() { ended <- s.ListenAndServe() }()
		select {
		case <-up:
		case err := <-ended:
			t.Fatal(err)
		}
		t.Cleanup(func() {
			_ = s.Shutdown()
			// Shutdown can return while the server's own goroutine is still closing the socket.
			if err := <-ended; err != nil {
				t.Error(err)
			}
		})
	}
}

func TestOtherNamesAreTheHostsNameServers(t *testing.T) {
	own(t, here)
	r := run(t, nil)
	fill(r.Server, 1)
	r.Update("default", "out", service("out", corev1.ServiceSpec{Type: corev1.ServiceTypeExternalName, ExternalName: "www.example.com"}), nil)
	r.Update("default", "alias", service("alias", corev1.ServiceSpec{Type: corev1.ServiceTypeExternalName, ExternalName: "kubernetes.default.svc.cluster.local"}), nil)
	r.Update("default", "loop", service("loop", corev1.ServiceSpec{Type: corev1.ServiceTypeExternalName, ExternalName: "loop.default.svc.cluster.local"}), nil)
	expect := func(name, want string) {
		t.Helper()
		if got := line(ask(t, "tcp", name, dns.TypeA)); got != want {
			t.Errorf("%s: got %s, want %s", name, got, want)
		}
	}
	// Without any, at once.
	expect("www.example.com.", "NXDOMAIN")
	expect("out.default.svc.cluster.local.", "NXDOMAIN www.example.com.")

	asked := upstreamServer(t, "192.0.2.53")
	own(t, "192.0.2.54") // refuses connections
	// Itself does not count, a dead one is passed over. It is taken up without a restart.
	if err := os.WriteFile(r.conf, []byte("nameserver "+here+"\nnameserver 192.0.2.54\nnameserver 192.0.2.53\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	poll.Until(t, time.Minute, "the new configuration", func() bool { return line(ask(t, "udp", "www.example.com.", dns.TypeA)) == "NOERROR 192.0.2.80" })
	before := asked.Load()
	expect("WWW.example.com.", "NOERROR 192.0.2.80")
	if asked.Load() != before {
		t.Error("what is known was asked again")
	}
	expect("out.default.svc.cluster.local.", "NOERROR www.example.com. 192.0.2.80")
	expect("alias.default.svc.cluster.local.", "NOERROR kubernetes.default.svc.cluster.local. 10.96.0.1")
	expect("gone.example.com.", "NXDOMAIN")
	expect("broken.example.com.", "SERVFAIL")
	if m := ask(t, "tcp", "loop.default.svc.cluster.local.", dns.TypeA); m.Rcode != dns.RcodeServerFailure {
		t.Errorf("a name that leads to itself: %s", line(m))
	}
	if m := ask(t, "tcp", "large.example.com.", dns.TypeA); len(m.Answer) != 200 {
		t.Errorf("an answer that needs TCP has %d of 200 addresses", len(m.Answer))
	}
}

func TestTheLastKnownStateOutlivesTheServer(t *testing.T) {
	own(t, here)
	state := filepath.Join(t.TempDir(), "dns.json")
	keep := func(c *Config) { c.StateFile = state }
	r := run(t, keep)
	if r.Healthy() == nil {
		t.Error("healthy without a list of Services")
	}
	fill(r.Server, 2)
	if err := r.Healthy(); err != nil {
		t.Error(err)
	}
	r.stop()
	r = run(t, keep) // and the API is away
	if err := r.Healthy(); err != nil {
		t.Error(err)
	}
	if got := line(ask(t, "udp", "kubernetes.default.svc.cluster.local.", dns.TypeA)); got != "NOERROR 10.96.0.1" {
		t.Errorf("after a restart: %s", got)
	}
	// When it is back, what went meanwhile goes.
	r.Update("default", "web", service("web", corev1.ServiceSpec{ClusterIPs: []string{"10.96.0.2"}}), nil)
	r.Ready()
	if got := line(ask(t, "udp", "kubernetes.default.svc.cluster.local.", dns.TypeA)); got != "NXDOMAIN" {
		t.Errorf("a Service that is gone: %s", got)
	}
	if got := line(ask(t, "udp", "web.default.svc.cluster.local.", dns.TypeA)); got != "NOERROR 10.96.0.2" {
		t.Errorf("a Service that changed: %s", got)
	}
}

func TestWhatIsAskedDuringARestartIsAnsweredAfterIt(t *testing.T) {
	own(t, here)
	held := map[string]*os.File{}
	t.Cleanup(func() {
		for _, f := range held {
			f.Close()
		}
	})
	first := run(t, func(c *Config) {
		c.Keep = func(name string, s syscall.Conn) {
			raw, err := s.SyscallConn()
			if err != nil {
				t.Error(err)
				return
			}
			if err := raw.Control(func(fd uintptr) {
				n, err := unix.FcntlInt(fd, unix.F_DUPFD_CLOEXEC, 0)
				if err != nil {
					t.Error(err)
				}
				held[name] = os.NewFile(uintptr(n), name)
			}); err != nil {
				t.Error(err)
			}
		}
	})
	first.stop()
	got := make(chan string, 2)
	var conns []*dns.Conn
	for _, proto := range []string{"udp", "tcp"} {
		c, err := dns.Dial(proto, here+":53")
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		_ = c.SetDeadline(time.Now().Add(time.Minute))
		if err := c.WriteMsg(new(dns.Msg).SetQuestion("kubernetes.default.svc.cluster.local.", dns.TypeA)); err != nil {
			t.Fatal(err)
		}
		conns = append(conns, c)
	}
	second := run(t, func(c *Config) { c.Inherited = held })
	fill(second.Server, 1)
	for _, c := range conns {
		go func() {
			m, err := c.ReadMsg()
			if err != nil {
				got <- err.Error()
				return
			}
			got <- line(m)
		}()
	}
	for range conns {
		if a := <-got; a != "NOERROR 10.96.0.1" {
			t.Error(a)
		}
	}
}

func TestAQuestionWaitsForTheFirstList(t *testing.T) {
	own(t, here)
	r := run(t, nil)
	got := make(chan string)
	go func() {
		got <- line(r.answer(context.Background(), new(dns.Msg).SetQuestion("kubernetes.default.svc.cluster.local.", dns.TypeA)))
	}()
	fill(r.Server, 1)
	if a := <-got; a != "NOERROR 10.96.0.1" {
		t.Error(a)
	}
}

func TestAPortThatIsTakenIsSaidAndTriedAgain(t *testing.T) {
	own(t, here)
	l, err := net.ListenPacket("udp4", ":53")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	s, err := New(Config{Addr: netip.MustParseAddr(here), Domain: "cluster.local"})
	if err != nil {
		t.Fatal(err)
	}
	s.Ready()
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- s.Run(ctx) }()
	defer func() { cancel(); <-done }()
	poll.Until(t, time.Minute, "the reason", func() bool { err := s.Healthy(); return err != nil && strings.Contains(err.Error(), "ss -lnp") })
	l.Close()
	poll.Until(t, time.Minute, "the port", func() bool { return s.Healthy() == nil })
}

// BenchmarkServer is questions and answers over UDP, from eight clients a processor,
// in a cluster of 10000 Services.
func BenchmarkServer(b *testing.B) {
	own(b, here)
	r := run(b, nil)
	r.zone = large()
	r.Ready()
	b.SetParallelism(8)
	b.RunParallel(func(pb *testing.PB) {
		c, err := net.Dial("udp", here+":53")
		if err != nil {
			b.Error(err)
			return
		}
		defer c.Close()
		q, err := new(dns.Msg).SetQuestion("s5001.n1.svc.cluster.local.", dns.TypeA).Pack()
		if err != nil {
			b.Error(err)
			return
		}
		buf := make([]byte, 512)
		for pb.Next() {
			if _, err := c.Write(q); err != nil {
				b.Error(err)
				return
			}
			if n, err := c.Read(buf); err != nil || n < 12 || buf[7] != 1 {
				b.Errorf("%d bytes, %v", n, err)
				return
			}
		}
	})
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "answers/s")
}
