//go:build cluster

package e2e

import (
	"fmt"
	"net"
	"strings"
	"testing"
	"time"
)

// No host changes its address here. test/suites/readdress covers that.
func TestReaddress_PlanAndLoadBalancer(t *testing.T) {
	whole(t)
	expect := func(host int, script, want string) {
		t.Helper()
		if got := in(t, host, script+" 2>&1"); !strings.Contains(got, want) {
			t.Fatalf("%s: got %q, want %q", script, got, want)
		}
	}
	from, to := cluster.Addr(234), cluster.Addr(235)
	expect(1, "! controld readdress "+cluster.Addr(3)+"="+cluster.Addr(2), "would both have")
	expect(1, "! controld readdress "+from+"="+to, "matches no peer")
	expect(1, "controld readdress "+cluster.Addr(3)+"="+to, "is planned")
	expect(2, "controld readdress", "is planned")
	expect(3, "controld readdress --cancel", "is cancelled")

	ns := namespace(t)
	t.Cleanup(func() { kubectl(t, "delete", "--ignore-not-found", "addresspool", ns) })
	manifest(t, ns, fmt.Sprintf("apiVersion: network.tripod.dev/v1\nkind: AddressPool\nmetadata: {name: %s}\nspec: {namespaces: [%[1]s], addresses: [%q]}\n", ns, from))
	manifest(t, ns, strings.Replace(site, "type: NodePort", "type: LoadBalancer", 1))
	kubectl(t, "-n", ns, "annotate", "service", "site", "network.tripod.dev/pool="+ns)
	awaitAnswer := func(address string) {
		eventually(t, time.Minute, address+" answers", func() error {
			_, err := get(webFrom(outside()), "http://"+net.JoinHostPort(address, "80"))
			return err
		})
	}
	awaitAnswer(from)
	expect(2, "controld readdress "+from+"="+to, "is complete")
	awaitAnswer(to)
	expect(3, "controld readdress "+from+"="+to, "is complete")
}
