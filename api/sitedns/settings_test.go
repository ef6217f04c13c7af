package sitedns

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/networks"
)

func stub(domain string, servers ...string) Settings {
	return Settings{Stubs: map[string][]string{domain: servers}}
}

func TestSettings_RefusesWhatCannotWork(t *testing.T) {
	cidrs, err := networks.Parse("10.244.0.0/16,fd00:10:244::/48", "10.96.0.0/16,fd00:10:96::/112")
	if err != nil {
		t.Fatal(err)
	}
	many := Settings{Hosts: map[string][]string{}}
	for i := range maxHosts + 1 {
		many.Hosts[fmt.Sprint("h", i)] = []string{"192.0.2.1"}
	}
	const server = "192.0.2.53"
	for i, tc := range []struct {
		settings Settings
		want     string
	}{
		{stub("10.in-addr.arpa", server), ""},
		{stub("0/25.2.0.192.in-addr.arpa", server), ""},
		{stub("local", "127.0.0.1:8600"), ""},
		{stub("mycluster.local", "10.96.0.53"), ""},
		{stub(".", server), "dns upstream set"},
		{stub("*.corp", server), "wildcard"},
		{stub("192.0.2.0/24", server), "in-addr.arpa"},
		{stub("a;b", server), "not a valid DNS name"},
		{stub("a..b", server), "not a valid DNS name"},
		{stub("corp"), "at least one"},
		{stub("corp", "ns.corp"), "not an IP address"},
		{stub("corp", server+":0"), "not an IP address"},
		{stub("corp", "0.0.0.0"), "unicast"},
		{stub("corp", "[::ffff:10.96.0.10]:53"), "loop"},
		{Settings{Upstreams: []string{"fd00:10:96::a"}}, "loop"},
		{stub("svc.Cluster.local.", server), "cluster domain"},
		{stub("1.244.10.in-addr.arpa", server), "10.244.0.0/16"},
		{stub("4.4.2.0.0.1.0.0.0.0.d.f.ip6.arpa", server), "fd00:10:244::/48"},
		{Settings{Hosts: map[string][]string{"nas": {"192.0.2.7:80"}}}, "not an IP address"},
		{many, "at most"},
	} {
		normalized, err := tc.settings.Normalize()
		if err == nil {
			err = normalized.CheckConflicts("cluster.local", cidrs)
		}
		if (err == nil) != (tc.want == "") || !strings.Contains(fmt.Sprint(err), tc.want) {
			t.Errorf("case %d: got %v, want %q", i, err, tc.want)
		}
	}
}

func TestChange_KeepsOtherEntries(t *testing.T) {
	current := Settings{Upstreams: []string{"192.0.2.1"}, Stubs: map[string][]string{"a": {"192.0.2.2"}, "b": {"192.0.2.3"}, "c": {"192.0.2.4"}}}
	next, err := Change{Set: stub("A.", "192.0.2.9:53", "192.0.2.9", "[2001:DB8::1]:54"), RemoveStubs: []string{"B."}}.Apply(current)
	want := []string{"controld dns upstream set 192.0.2.1", "controld dns stub set a 192.0.2.9 '[2001:db8::1]:54'", "controld dns stub set c 192.0.2.4"}
	if got := next.Commands(); err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
	if _, err := (Change{RemoveHosts: []string{"a"}}).Apply(current); err == nil {
		t.Error("got no error for the removal of an unknown entry, want one")
	}
}
