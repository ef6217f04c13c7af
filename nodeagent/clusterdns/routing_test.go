package clusterdns

import (
	"fmt"
	"net/http/httptest"
	"net/netip"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miekg/dns"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/tripod-cluster/tripod/api/sitedns"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

// serveOwnAddress runs a server that answers every name with its own address, but refuses those in lan.test.
func serveOwnAddress(t *testing.T, server string) {
	serveNames(t, server, func(w dns.ResponseWriter, req *dns.Msg) {
		m, name := new(dns.Msg).SetReply(req), req.Question[0].Name
		if strings.HasSuffix(name, "lan.test.") {
			m.Rcode = dns.RcodeRefused
		} else {
			m.Answer = []dns.RR{address(name, netip.MustParseAddr(server))}
			m.Answer[0].Header().Ttl = 300
		}
		_ = w.WriteMsg(m)
	})
}

func runWithResolvConf(t *testing.T, text string, change func(*Config)) *rig {
	own(t, here)
	r := run(t, change)
	fill(r.Server, 1)
	if err := os.WriteFile(r.conf, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return r
}

func expectAnswer(t *testing.T, name string, kind uint16, want string) {
	t.Helper()
	if got := line(ask(t, "udp", name, kind)); got != want {
		t.Errorf("%s: got %s, want %s", name, got, want)
	}
}

func TestConfigure_RoutesNamesAndEmptiesTheCache(t *testing.T) {
	for i := range 4 {
		serveOwnAddress(t, fmt.Sprint("192.0.2.", i+1))
	}
	r := runWithResolvConf(t, "nameserver 192.0.2.1\n", nil)
	expectAnswer(t, "db.corp.local.", dns.TypeA, "NOERROR 192.0.2.1")
	r.Configure(sitedns.Settings{
		Upstreams: []string{"192.0.2.2"},
		Stubs:     map[string][]string{"local": {"192.0.2.3"}, "corp.local": {"192.0.2.4"}, "198.in-addr.arpa": {"192.0.2.4"}},
		Hosts:     map[string][]string{"nas.corp.local": {"198.51.100.7", "2001:db8::7"}},
	})
	for name, want := range map[string]string{
		"example.com.": "192.0.2.2", "mycorp.local.": "192.0.2.3", "DB.Corp.local.": "192.0.2.4", "corp.local.": "192.0.2.4",
		"8.100.51.198.in-addr.arpa.": "192.0.2.4", "NAS.corp.local.": "198.51.100.7", "kubernetes.default.svc.cluster.local.": "10.96.0.1",
	} {
		expectAnswer(t, name, dns.TypeA, "NOERROR "+want)
	}
	expectAnswer(t, "nas.corp.local.", dns.TypeAAAA, "NOERROR 2001:db8::7")
	expectAnswer(t, "nas.corp.local.", dns.TypeMX, "NOERROR")
	expectAnswer(t, "7.100.51.198.in-addr.arpa.", dns.TypePTR, "NOERROR nas.corp.local.")
	r.Configure(sitedns.Settings{})
	expectAnswer(t, "db.corp.local.", dns.TypeA, "NOERROR 192.0.2.1")
}

func runBehindResolved(t *testing.T, servers string) *rig {
	r := runWithResolvConf(t, "nameserver 127.0.0.53\n", nil)
	r.routes.mu.Lock()
	r.routes.hostFiles.Resolved = r.conf + ".resolved"
	r.routes.mu.Unlock()
	if err := os.WriteFile(r.conf+".resolved", []byte(servers), 0o600); err != nil {
		t.Fatal(err)
	}
	return r
}

// serveResolvedStub imitates systemd-resolved with two routing domains and an /etc/hosts. It fails other names.
func serveResolvedStub(t *testing.T) {
	known := map[string]string{"db.vpn.test.": "198.51.100.1", "db.vpn.local.": "198.51.100.2", "host1.": "127.0.1.1", "localhost.": "127.0.0.1"}
	serveNames(t, "127.0.0.53", func(w dns.ResponseWriter, req *dns.Msg) {
		m, name := new(dns.Msg).SetRcode(req, dns.RcodeServerFailure), req.Question[0].Name
		if ip := known[name]; ip != "" {
			m.Rcode, m.Answer = dns.RcodeSuccess, []dns.RR{address(name, netip.MustParseAddr(ip))}
			m.Answer[0].Header().Ttl = 0
		}
		_ = w.WriteMsg(m)
	})
}

func TestResolved_IsBypassedOnlyWherePodsNeedIt(t *testing.T) {
	serveOwnAddress(t, "192.0.2.1")
	r := runBehindResolved(t, "nameserver 192.0.2.1\n")
	expectAnswer(t, "while-stopped.test.", dns.TypeA, "NOERROR 192.0.2.1")
	serveResolvedStub(t)
	for name, want := range map[string]string{
		"db.vpn.test.": "198.51.100.1", "db.vpn.local.": "198.51.100.2", "localhost.": "127.0.0.1",
		"db.corp.local.": "192.0.2.1", "host1.": "192.0.2.1", "host2.": "192.0.2.1",
	} {
		expectAnswer(t, name, dns.TypeA, "NOERROR "+want)
	}
	expectAnswer(t, "bad-signature.test.", dns.TypeA, "SERVFAIL")
	r.Configure(sitedns.Settings{Upstreams: []string{"192.0.2.1"}})
	expectAnswer(t, "db.vpn.test.", dns.TypeA, "NOERROR 192.0.2.1")
}

func TestResolved_HasOnlyRoutingDomains(t *testing.T) {
	serveResolvedStub(t)
	runBehindResolved(t, "")
	expectAnswer(t, "example.com.", dns.TypeA, "NXDOMAIN")
	expectAnswer(t, "host1.", dns.TypeA, "NXDOMAIN")
	expectAnswer(t, "db.vpn.test.", dns.TypeA, "NOERROR 198.51.100.1")
}

func TestForward_FailingSearchDomainDoesNotEndTheSearch(t *testing.T) {
	serveOwnAddress(t, "192.0.2.1")
	r := runWithResolvConf(t, "nameserver 192.0.2.1\nsearch lan.test\n", nil)
	expectAnswer(t, "db.site.test.lan.test.", dns.TypeA, "NXDOMAIN")
	expectAnswer(t, "db.vlan.test.", dns.TypeA, "SERVFAIL")
	r.Configure(sitedns.Settings{Upstreams: []string{"192.0.2.1:54"}, Stubs: map[string][]string{"site.test": {"192.0.2.1"}}}) // Port 54 is closed.
	expectAnswer(t, "db.site.test.lan.test.", dns.TypeA, "NXDOMAIN")
	expectAnswer(t, "db.lan.test.", dns.TypeA, "SERVFAIL")
}

func TestForward_BreaksAndReportsALoop(t *testing.T) {
	var forwarded atomic.Int64
	var repaired atomic.Bool
	serveNames(t, "192.0.2.1", func(w dns.ResponseWriter, req *dns.Msg) {
		if req.Question[0].Name == "db.corp." {
			forwarded.Add(1)
		}
		if repaired.Load() {
			_ = w.WriteMsg(new(dns.Msg).SetReply(req))
		} else if m, err := dns.Exchange(req, here+":53"); err == nil {
			_ = w.WriteMsg(m)
		}
	})
	r := runWithResolvConf(t, "", nil)
	r.Configure(sitedns.Settings{Stubs: map[string][]string{"corp": {"192.0.2.1"}}})
	expectAnswer(t, "db.corp.", dns.TypeA, "SERVFAIL")
	poll.Until(t, time.Minute, "the report of the loop", func() bool { return strings.Contains(fmt.Sprint(r.Healthy()), "is a loop") })
	if got := forwarded.Load(); got > 2 {
		t.Errorf("got %d forwarded queries, want at most one with EDNS and one without", got)
	}
	repaired.Store(true)
	poll.Until(t, time.Minute, "the end of the report, without a client's query", func() bool { return r.Healthy() == nil })
}

func TestServe_HeaderWithoutQuestionGetsFormatError(t *testing.T) {
	runWithResolvConf(t, "", nil)
	conn, err := dns.Dial("udp", here+":53")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(time.Minute))
	if _, err := conn.Write([]byte{0, 1, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0}); err != nil {
		t.Fatal(err)
	}
	if m, err := conn.ReadMsg(); err != nil || m.Rcode != dns.RcodeFormatError {
		t.Errorf("got %v, %v, want FORMERR", m, err)
	}
}

func TestMetrics_UseTheNamesOfCoreDNS(t *testing.T) {
	serveOwnAddress(t, "192.0.2.1")
	registry := prometheus.NewRegistry()
	r := runWithResolvConf(t, "", func(c *Config) { c.Registerer = registry })
	for range 3 { // Unchanged settings keep the cache.
		r.Configure(sitedns.Settings{Stubs: map[string][]string{"corp": {"192.0.2.1"}}})
		ask(t, "udp", "db.corp.", dns.TypeA)
	}
	ask(t, "tcp", "gone.cluster.local.", dns.TypeLOC, func(m *dns.Msg) { m.SetEdns0(1232, true) })
	page := httptest.NewRecorder()
	promhttp.HandlerFor(registry, promhttp.HandlerOpts{}).ServeHTTP(page, httptest.NewRequest("GET", "/", nil))
	got := strings.ReplaceAll(page.Body.String(), `server="dns://:53",`, "")
	for _, want := range []string{
		`dns_requests_total{family="1",proto="udp",type="A",zone="corp."} 3`,
		`dns_requests_total{family="1",proto="tcp",type="other",zone="."} 1`,
		`dns_do_requests_total{zone="."} 1`,
		`dns_responses_total{rcode="NXDOMAIN",zone="."} 1`,
		`dns_request_duration_seconds_count{zone="corp."} 3`,
		`dns_request_size_bytes_sum{proto="udp",zone="corp."} 75`,
		`dns_response_size_bytes_sum{proto="udp",zone="corp."} 144`,
		`cache_entries{type="success",zones="."} 1`,
		`cache_hits_total{type="success",zones="."} 2`,
		`cache_misses_total{zones="."} 1`,
	} {
		if !strings.Contains(got, "coredns_"+want+"\n") {
			t.Fatalf("got\n%s\nwant coredns_%s", got, want)
		}
	}
}
