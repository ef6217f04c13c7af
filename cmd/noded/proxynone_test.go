package main

import (
	"net"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/tripod-cluster/tripod/dataplane/modes"
)

func TestProxyModeNone_RemovesRulesAndFreesPortsButServesDNS(t *testing.T) {
	open := func(addr string) bool {
		c, err := net.Dial("tcp", addr)
		if err == nil {
			_ = c.Close()
		}
		return err == nil
	}
	n := newNode(t)
	n.configure("{}")
	n.startIn(modes.NFTables)
	n.stop()

	n.configure("{mode: none}")
	n.startIn(modes.None)
	n.until("a Service's name to resolve", func() bool {
		c := dns.Client{Timeout: time.Second}
		m, _, err := c.Exchange(new(dns.Msg).SetQuestion("web.default.svc.cluster.local.", dns.TypeA), "10.96.0.10:53")
		return err == nil && len(m.Answer) == 1
	})
	if health, status := open("127.0.0.1:10256"), open("127.0.0.1:10249"); health || status {
		t.Errorf("got ports 10256 and 10249 open: %v and %v, want both free", health, status)
	}

	n.configure("{}")
	n.reload(`msg="configuration reloaded"`)
	n.serves(modes.NFTables)
	n.until("the health port to open", func() bool { return open("127.0.0.1:10256") })
}
