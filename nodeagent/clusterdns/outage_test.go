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
	if err := r.Healthy(); err == nil || !strings.Contains(err.Error(), "192.0.2.71") {
		t.Errorf("got %v, want the silent server named", err)
	}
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

func TestOutage_EndsOnServerChangeOrExpiry(t *testing.T) {
	servers, start := []string{"192.0.2.1:53"}, time.Now()
	var o outage
	o.recordResponse(start.Add(time.Second))
	if o.recordUnansweredQuery(servers, start, start.Add(2*time.Second)); o.affectsServers(servers) {
		t.Error("got an outage of a server that answered another query meanwhile, want none")
	}
	failed := start.Add(time.Minute)
	for range outageFailureThreshold {
		o.recordUnansweredQuery(servers, failed, failed)
	}
	for _, tc := range []struct {
		name    string
		servers []string
		at      time.Time
		want    bool
	}{
		{"the same servers", servers, failed, true},
		{"corrected servers", []string{"192.0.2.2:53"}, failed, false},
		{"long after the last query", servers, failed.Add(time.Hour), false},
	} {
		if got := o.asError(tc.servers, "resolv.conf", tc.at); (got != nil) != tc.want {
			t.Errorf("%s: got %v, want a problem: %v", tc.name, got, tc.want)
		}
	}
}
