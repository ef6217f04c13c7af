package clusterdns

import (
	"net"
	"os"
	"sync/atomic"
	"testing"

	"github.com/miekg/dns"
)

// Old DNS servers and some firewalls reject or drop queries with an EDNS record (RFC 6891 section 7).
func TestForward_FallsBackWithoutEDNS(t *testing.T) {
	own(t, here)
	for _, old := range []struct {
		name, addr string
		refuse     func(w dns.ResponseWriter, req *dns.Msg)
	}{
		{"FORMERR", "192.0.2.61", func(w dns.ResponseWriter, req *dns.Msg) {
			m := &dns.Msg{MsgHdr: dns.MsgHdr{Id: req.Id, Response: true, Rcode: dns.RcodeFormatError}} // The response has no question section.
			_ = w.WriteMsg(m)
		}},
		{"NOTIMP", "192.0.2.62", func(w dns.ResponseWriter, req *dns.Msg) {
			_ = w.WriteMsg(new(dns.Msg).SetRcode(req, dns.RcodeNotImplemented))
		}},
		{"silence", "192.0.2.63", func(dns.ResponseWriter, *dns.Msg) {}},
	} {
		t.Run(old.name, func(t *testing.T) {
			var refused atomic.Int64
			serveNames(t, old.addr, func(w dns.ResponseWriter, req *dns.Msg) {
				if req.IsEdns0() != nil {
					refused.Add(1)
					old.refuse(w, req)
					return
				}
				m := new(dns.Msg).SetReply(req)
				m.Answer = append(m.Answer, &dns.A{Hdr: dns.RR_Header{Name: req.Question[0].Name, Rrtype: dns.TypeA, Class: dns.ClassINET, Ttl: 300}, A: net.IPv4(192, 0, 2, 80)})
				_ = w.WriteMsg(m)
			})
			r := run(t, nil)
			defer r.stop()
			fill(r.Server, 1)
			if err := os.WriteFile(r.conf, []byte("nameserver "+old.addr+"\n"), 0o600); err != nil {
				t.Fatal(err)
			}
			for _, name := range []string{"one.example.com.", "two.example.com.", "three.example.com."} {
				if got := line(ask(t, "tcp", name, dns.TypeA)); got != "NOERROR 192.0.2.80" {
					t.Errorf("%s: got %s, want NOERROR 192.0.2.80", name, got)
				}
			}
			if n := refused.Load(); n != 1 {
				t.Errorf("got %d EDNS queries, want 1", n)
			}
		})
	}
}
