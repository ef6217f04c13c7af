package network

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func TestRoutes_KeepsForeignRoutesWithTheSameProtocol(t *testing.T) {
	prerequisite.Programs(t, "ip")
	a := newSite(t, VXLANAuto).hosts[0]
	foreign := map[string]string{
		"198.18.1.0/24":  "blackhole 198.18.1.0/24",
		"198.18.2.0/24":  "198.18.2.0/24 via 192.0.2.2",
		"198.18.3.0/24":  "198.18.3.0/24 via 192.0.2.2 src 192.0.2.1",
		"10.244.77.0/24": "10.244.77.0/24 via 192.0.2.2 metric 1000",
	}
	add := func(route string) {
		a.mustRunInside(func() error {
			if out, err := exec.Command("ip", strings.Fields("route add "+route+" proto 84")...).CombinedOutput(); err != nil {
				return fmt.Errorf("add %s: %w: %s", route, err, out)
			}
			return nil
		})
	}
	for _, route := range foreign {
		add(route)
	}
	expect := func(when, removed string) {
		got := a.routes()
		for destination := range foreign {
			if !strings.Contains(got, destination) || strings.Contains(got, removed) {
				t.Errorf("%s: got %q, want %s and not %s", when, got, destination, removed)
			}
		}
	}
	add("10.244.78.0/24 via 192.0.2.78 src 192.0.2.1") // An earlier release left this route to a node that has been deleted.
	a.sync()
	expect("after a sync", "10.244.78.0/24")
	a.mustRunInside(func() error { return ResetCluster(a.cniConfDir, a.net.cfg.ClusterCIDRs) })
	expect("after a reset", "10.244.2.0/24")
}
