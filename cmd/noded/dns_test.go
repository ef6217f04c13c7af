package main

import (
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/tripod-cluster/tripod/dataplane/ipvs"
	"github.com/tripod-cluster/tripod/dataplane/modes"
)

// Names are answered on the tenth address of the service network, whatever programs Services, which must not take the
// address for one that nobody has.
func TestNodedAnswersNames(t *testing.T) {
	all := []string{modes.NFTables, modes.IPTables}
	if ipvs.Present() { // as in test/harness/guest's kernel
		all = append(all, modes.IPVS)
	}
	for _, mode := range all {
		t.Run(mode, func(t *testing.T) {
			n := newNode(t)
			n.configure("{mode: " + mode + "}")
			n.startIn(mode)
			for _, proto := range []string{"udp", "tcp"} {
				n.until("an address over "+proto, func() bool {
					c := dns.Client{Net: proto, Timeout: time.Second}
					m, _, err := c.Exchange(new(dns.Msg).SetQuestion("web.default.svc.cluster.local.", dns.TypeA), "10.96.0.10:53")
					return err == nil && len(m.Answer) == 1 && m.Answer[0].(*dns.A).A.String() == clusterIP
				})
			}
			n.stop()
		})
	}
}
