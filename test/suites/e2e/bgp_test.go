//go:build cluster

package e2e

import (
	"context"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/dataplane/announce/bgp/birdtest"
)

const bgpManifest = `
apiVersion: v1
kind: Secret
metadata: {name: bgp-passwords}
stringData: {switch: sesame}
---
apiVersion: network.tripod.dev/v1
kind: BGPPeer
metadata: {name: switch}
spec: {address: %q, peerASN: 64500, localASN: 4200000001, passwordKey: switch, holdTimeSeconds: 30} # a busy machine is no dead host
---
apiVersion: network.tripod.dev/v1
kind: AddressPool
metadata: {name: routed}
spec: {addresses: [%q], namespaces: [%s], announce: [BGP], bgp: {communities: ["64500:7"]}}
`

// TestBGP_RouterLearnsEveryNode runs a router on the fleet's switch, which learns a Service's IP from all hosts.
// Clients lose no request when noded restarts or is killed. A host withdraws its route when it is cordoned, or has no
// pod under externalTrafficPolicy Local.
func TestBGP_RouterLearnsEveryNode(t *testing.T) {
	whole(t)
	ns := namespace(t)
	self, addr, version := strings.TrimSuffix(cluster.Addr(0), "0"), "198.51.100.7", "4" // NET.1 is the switch's
	if strings.Contains(self, ":") {
		addr, version = "2001:db8:7::7", "6"
	}
	neighbours := ""
	for i := 1; i <= hosts; i++ {
		neighbours += fmt.Sprintf(`protocol bgp from node { local as 64500; neighbor %s as 4200000001; password "sesame"; ipv%s { import all; export none; }; }`, cluster.Addr(i), version)
	}
	router := birdtest.Start(t, "/run/netns/"+outside(), neighbours)
	setPortHashing := func(on string) {
		if _, err := cluster.Run(context.Background(), "sysctl", "net.ipv"+version+".fib_multipath_hash_policy="+on); err != nil {
			t.Error(err)
		}
	}
	setPortHashing("1")
	t.Cleanup(func() {
		setPortHashing("0")
		kubectl(t, "-n", "kube-system", "delete", "--ignore-not-found", "bgppeer/switch", "addresspool/routed", "secret/bgp-passwords")
		kubectl(t, "uncordon", cluster.Host(1))
	})
	manifest(t, "kube-system", fmt.Sprintf(bgpManifest, self, addr, ns))
	manifest(t, ns, strings.Replace(site, "type: NodePort", fmt.Sprintf("type: LoadBalancer\n  externalTrafficPolicy: Local\n  loadBalancerIP: %q", addr), 1))
	paths := func(n int) {
		t.Helper()
		eventually(t, time.Minute, fmt.Sprintf("%d hosts announce %s", n, addr), func() error {
			if out := router.Ask("show route all"); strings.Count(out, "(64500,7)") != n {
				return fmt.Errorf("%s\nevents: %v", out, eventMessagesForObject(t, "default", "switch"))
			}
			return nil
		})
	}
	pods := waitReady(t, ns, "app=site", 3)
	paths(3)
	for _, name := range []string{"session_up", "announced_routes", "session_drops_total"} {
		waitForOutput(t, "\ntripod_bgp_"+name+`{peer="switch"} `, "get", "--raw", "/api/v1/nodes/"+cluster.Host(1)+"/proxy/metrics")
	}
	from := route{outside(), "http://" + net.JoinHostPort(addr, "80")}
	settle(t, []route{from}, pods) // each pod is reached through its own host alone

	l := startLoad(t, []route{from, from, from})
	in(t, 1, "systemctl restart noded")
	in(t, 2, "systemctl kill --kill-who=main --signal=KILL noded")
	for i := 1; i <= 2; i++ {
		eventually(t, time.Minute, "the session is back", func() error {
			if out, err := tryIn(i, "noded status"); err != nil || !strings.Contains(out, "1 routes, established") {
				return fmt.Errorf("%s: %w", out, err)
			}
			return nil
		})
	}
	l.more(t, 100)
	l.finish(t)

	kubectl(t, "cordon", cluster.Host(1))
	paths(2)
	scale(t, ns, "site", 1)
	paths(1)

	for _, c := range []struct{ namespace, secret, want string }{
		{"kube-system", "secret/bgp-passwords", "yes"},
		{"kube-system", "secret/other", "no"},
		{ns, "secret/bgp-passwords", "no"},
	} {
		out, err := tryKubectl("auth", "can-i", "watch", c.secret, "-n", c.namespace, "--as=system:node:"+cluster.Host(1), "--as-group=system:nodes")
		if got, _, _ := strings.Cut(strings.TrimSpace(out), " "); got != c.want {
			t.Errorf("may a node watch %s in %s: got %q (%v), want %s", c.secret, c.namespace, out, err, c.want)
		}
	}
}
