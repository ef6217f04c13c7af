package diagnosis

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/features/diagnostics/doctor"
)

func TestRun_ChecksTheVirtualIP(t *testing.T) {
	type probes = map[string]*doctor.VIPProbe
	for name, test := range map[string]struct {
		change func(probes)
		want   []string
	}{
		"healthy":                      {func(probes) {}, nil},
		"blocked port":                 {func(p probes) { p["h1"].ConnectError = "timeout" }, []string{"vip-unreachable h1"}},
		"another machine":              {func(p probes) { p["h0"].Claimants, p["h1"].Claimants = []string{"x"}, []string{"h0", "x"} }, []string{"vip-conflict "}},
		"static address on a follower": {func(p probes) { p["h2"].Configured = true }, []string{"vip-conflict h2"}},
		"leader with two interfaces":   {func(p probes) { p["h0"].OwnMACs, p["h1"].Claimants = []string{"h0", "x"}, []string{"h0", "x"} }, nil},
		"leader without a probe":       {func(p probes) { delete(p, "h0") }, nil},
	} {
		c, all := newFakeCluster(3), probes{}
		for _, host := range c.hosts.Peers {
			all[host.Name] = &doctor.VIPProbe{Address: netip.MustParseAddr("192.0.2.10"), Held: host.Name == "h0", OwnMACs: []string{host.Name}, Claimants: []string{"h0"}}
		}
		test.change(all)
		c.intercept = func(host hostclient.Host, response any) error {
			if i, ok := response.(*doctor.Inspection); ok {
				i.VIP = all[host.Name]
			}
			return nil
		}
		report, err := c.run(t.Context())
		var got []string
		for _, w := range report.Findings {
			got = append(got, string(w.Code)+" "+w.Host)
		}
		if err != nil || !slices.Equal(got, test.want) {
			t.Errorf("%s: got %q and the error %v, want %q", name, got, err, test.want)
		}
	}
}
