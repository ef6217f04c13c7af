package network

import (
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/dataplane/nettest"
)

func TestHints_RuleThatDropsPodTraffic(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	a := newSite(t, VXLANAuto).hosts[0]
	for _, c := range []struct {
		rules    string
		reported bool
	}{
		{rules: "ip saddr 10.244.0.0/16 counter drop", reported: true},
		{rules: "ct state established accept; iifname cni0 reject", reported: true},
		{rules: "ip saddr 10.244.0.0/16 tcp dport 25 drop"},
		{rules: "ip saddr != 10.244.0.0/16 drop"},
		{rules: "ip saddr 10.244.0.0/16 ip daddr 10.244.0.0/16 accept; ip saddr 10.244.0.0/16 drop"},
		{rules: "tcp dport 443 accept; ip saddr 10.244.0.0/16 drop"},
	} {
		t.Log(c.rules)
		a.sh("echo 'table inet site { chain forward { type filter hook forward priority 0; %s; }; }' | nft -f -", c.rules)
		if c.reported {
			a.expectHint("inet site forward drops the traffic of the pods")
			a.sh("%s", strings.Split(a.net.Hints()[0], "`")[1])
		}
		a.expectHint()
		a.sh("nft delete table inet site")
	}
}
