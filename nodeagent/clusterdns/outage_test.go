package clusterdns

import (
	"fmt"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/tripod-cluster/tripod/api/sitedns"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

func TestForward_RemembersAndReportsSilentServers(t *testing.T) {
	own(t, here)
	var back atomic.Bool
	serveNames(t, "192.0.2.71", func(w dns.ResponseWriter, req *dns.Msg) {
		if back.Load() {
			_ = w.WriteMsg(new(dns.Msg).SetReply(req))
		}
	})
	r := run(t, nil)
	fill(r.Server, 1)
	r.forward.speaks.recordSupport("192.0.2.71:53", true) // saves the retry without EDNS
	if err := os.WriteFile(r.conf, []byte("nameserver 192.0.2.71\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	var first sync.WaitGroup
	for i := range 3 {
		first.Go(func() { r.answer(t.Context(), new(dns.Msg).SetQuestion(fmt.Sprintf("n%d.example.com.", i), dns.TypeA)) })
	}
	first.Wait()
	poll.Until(t, time.Minute, "the report of the silent server", func() bool { return strings.Contains(fmt.Sprint(r.Healthy()), "192.0.2.71") })
	for name, want := range map[string]string{"kubernetes.default.svc.cluster.local.site.test.": "NXDOMAIN", "www.example.com.": "SERVFAIL"} {
		began := time.Now()
		if got, took := line(ask(t, "udp", name, dns.TypeA)), time.Since(began); got != want || took >= serverTimeout {
			t.Errorf("%s: got %s after %s, want %s before the server's timeout", name, got, took, want)
		}
	}
	back.Store(true)
	poll.Until(t, time.Minute, "an answer of the server that is back", func() bool { return line(ask(t, "udp", "www.example.com.", dns.TypeA)) == "NOERROR" })
	if err := r.Healthy(); err != nil {
		t.Errorf("got %v, want no problem", err)
	}
}

func TestForward_UnansweredInternetNamesAreNoOutage(t *testing.T) {
	serveNames(t, "192.0.2.72", func(w dns.ResponseWriter, req *dns.Msg) {
		if strings.Contains(req.Question[0].Name, "corp") {
			time.Sleep(2 * clientWaitDuringOutage) // The server is behind a slow link.
			_ = w.WriteMsg(new(dns.Msg).SetReply(req).SetEdns0(upstreamSize, false))
		}
	})
	r := runWithResolvConf(t, "nameserver 192.0.2.72\n", nil)
	expectAnswer(t, "a.corp.test.", dns.TypeA, "NOERROR")
	for range outageFailureThreshold {
		expectAnswer(t, "updates.vendor.test.", dns.TypeA, "SERVFAIL")
	}
	poll.Until(t, time.Minute, "the end of the probes", func() bool { return len(r.forward.waiting) == 0 })
	if err := r.Healthy(); err != nil {
		t.Errorf("got %v, want no problem", err)
	}
	expectAnswer(t, "b.corp.test.", dns.TypeA, "NOERROR")
}

func TestOutage_EndsOnServerChangeOrExpiry(t *testing.T) {
	r, start := runWithResolvConf(t, "nameserver 192.0.2.1\n", nil), time.Now()
	g := r.routes.current().groups[0]
	g.outage.recordResponse(start.Add(time.Second))
	failed := start.Add(time.Minute)
	if g.outage.recordUnansweredQuery(start, failed, failed); g.outage.active() {
		t.Error("got an outage of a server that answered another query meanwhile, want none")
	}
	for range outageFailureThreshold {
		g.outage.recordUnansweredQuery(failed, failed, failed)
	}
	if now, later := r.Healthy(), g.problem(failed.Add(time.Hour)); now == nil || later != nil {
		t.Errorf("got %v now and %v long after the last query, want a problem only now", now, later)
	}
	r.Configure(sitedns.Settings{Upstreams: []string{"192.0.2.2"}})
	if err := r.Healthy(); err != nil {
		t.Errorf("got %v with corrected servers, want no problem", err)
	}
}
