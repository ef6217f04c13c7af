package services

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	apiruntime "k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/yaml"
	dynamicfake "k8s.io/client-go/dynamic/fake"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes/fake"
	"k8s.io/client-go/tools/record"

	"github.com/tripod-cluster/tripod/api/pool"
	"github.com/tripod-cluster/tripod/dataplane/announce/bgp/birdtest"
	"github.com/tripod-cluster/tripod/internal/host/rtnetlink"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

const bgpServiceIPv4, bgpServiceIPv6 = "198.51.100.7", "2001:db8:7::7"

// withBGPAddresses allocates one address per IP family to a Service, from the BGP pool "rack".
func withBGPAddresses(s *corev1.Service) {
	s.Annotations[pool.GivenKey] = bgpServiceIPv4 + "@rack/bgp," + bgpServiceIPv6 + "@rack/bgp"
	s.Status.LoadBalancer.Ingress = []corev1.LoadBalancerIngress{{IP: bgpServiceIPv4}, {IP: bgpServiceIPv6}}
}

// bgpFixture has the nodes a and b and a BIRD router, which also acts as their client.
type bgpFixture struct {
	*testing.T
	nodes            map[string]*host
	router           *host
	bird             *birdtest.Router
	api              *fake.Clientset
	dynamicClient    *dynamicfake.FakeDynamicClient
	events           *record.FakeRecorder
	dir              string
	hostShuttingDown atomic.Bool
}

func parseUnstructured(t *testing.T, text string) *unstructured.Unstructured {
	u := &unstructured.Unstructured{}
	must(t, yaml.Unmarshal([]byte(text), &u.Object))
	return u
}

// newBGPFixture takes the BGPPeer's spec and BIRD's configuration for each node, in which %d is the last part of the
// node's address.
func newBGPFixture(t *testing.T, peer, neighbour string) *bgpFixture {
	prerequisite.Programs(t, "iptables", "ip6tables")
	hosts := newL2Network(t, 3)
	const header = "{apiVersion: network.tripod.dev/v1, kind: "
	r := &bgpFixture{T: t, nodes: map[string]*host{"a": hosts[0], "b": hosts[1]}, router: hosts[2], dir: t.TempDir(), events: record.NewFakeRecorder(1000),
		api: fake.NewClientset(node("a"), node("b"), loadBalancer("web", withBGPAddresses)),
		dynamicClient: dynamicfake.NewSimpleDynamicClient(apiruntime.NewScheme(),
			parseUnstructured(t, header+"BGPPeer, metadata: {name: top}, spec: {port: 179, "+peer+"}}"),
			parseUnstructured(t, header+`AddressPool, metadata: {name: rack}, spec: {addresses: [198.51.100.0/24, "2001:db8:7::/64"], announce: [BGP], bgp: {localPreference: 150, communities: ["64512:100", "4200000000:1:2"]}}}`),
			parseUnstructured(t, "{apiVersion: v1, kind: Secret, metadata: {namespace: kube-system, name: bgp-passwords}, data: {top: c2VzYW1lCg==}}"))} // The password is "sesame".
	r.router.runShellScript(t, "sysctl net.ipv4.fib_multipath_hash_policy=1 net.ipv6.fib_multipath_hash_policy=1")
	protocols := ""
	for i, name := range []string{"a", "b"} {
		protocols += fmt.Sprintf("protocol bgp %s from node { "+neighbour+" }\n", name, i+1)
		// Disable redirects, which would use up the ICMP rate limit. A real client behind the router gets none.
		hosts[i].runShellScript(t, fmt.Sprintf(`sysctl net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1
			sysctl net.ipv4.conf.all.send_redirects=0 net.ipv4.conf.eth0.send_redirects=0
			ip route add default via 192.0.2.3; ip route add default via 2001:db8::3
			iptables -t nat -A PREROUTING -p tcp --dport 80 -j DNAT --to 192.0.2.%d
			ip6tables -t nat -A PREROUTING -p tcp --dport 80 -j DNAT --to 2001:db8::%[1]d`, i+1))
		for _, network := range []string{"tcp4", "tcp6"} {
			var l net.Listener
			hosts[i].inNetns(t, func() (err error) { l, err = net.Listen(network, ":80"); return err })
			t.Cleanup(func() { l.Close() })
			go func() {
				for c, err := l.Accept(); err == nil; c, err = l.Accept() {
					_, _ = c.Write([]byte(name))
					c.Close()
				}
			}()
		}
	}
	r.bird = birdtest.Start(t, fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), int(r.router.ns)), protocols)
	return r
}

// startSpeaker runs a Speaker on a node until stop is called. Its caches sync only if controlPlane is true.
func (r *bgpFixture) startSpeaker(name string, controlPlane bool) (s *Speaker, stop func()) {
	ctx, cancel := context.WithCancel(r.Context())
	f := informers.NewSharedInformerFactory(r.api, 0)
	c := cluster(f, name)
	c.Events = r.events
	if controlPlane {
		f.Start(ctx.Done())
	}
	s = NewSpeaker(SpeakerConfig{Cluster: c, Client: r.dynamicClient, Serves: func() bool { return true }, HostStops: r.hostShuttingDown.Load,
		StateFile: filepath.Join(r.dir, name), Dial: r.nodes[name].dial})
	done := make(chan error)
	go func() { done <- r.nodes[name].runInNetns(func() error { return s.Run(ctx) }) }()
	stop = sync.OnceFunc(func() { cancel(); must(r.T, <-done) })
	r.Cleanup(stop)
	return s, stop
}

// nextHops returns the names of the nodes to which the router's kernel routes an address, such as "ab".
func (r *bgpFixture) nextHops(addr string) string {
	routes, err := rtnetlink.List(func() ([]netlink.Route, error) { return r.router.net.RouteList(nil, netlink.FAMILY_ALL) })
	must(r.T, err)
	var out []byte
	for _, route := range routes {
		for _, hop := range append(route.MultiPath, &netlink.NexthopInfo{Gw: route.Gw}) {
			if hop.Gw != nil && route.Dst.IP.String() == addr {
				out = append(out, 'a'-1+hop.Gw[len(hop.Gw)-1])
			}
		}
	}
	slices.Sort(out)
	return string(out)
}

// requestFromRouter connects from the router and returns the name of the node that responds.
func (r *bgpFixture) requestFromRouter(network, addr, port string) (string, error) {
	d := &net.Dialer{Timeout: 20 * time.Second}
	if network == "tcp" {
		d.LocalAddr = &net.TCPAddr{} // Bind first, so that the ECMP hash includes the source port.
	}
	c, err := r.router.dial(d, r.Context(), network, net.JoinHostPort(addr, port))
	if err != nil {
		return "", err
	}
	defer c.Close()
	must(r.T, c.SetDeadline(time.Now().Add(d.Timeout)))
	if network == "udp" {
		_, _ = c.Write([]byte{0})
	}
	b, err := io.ReadAll(c)
	return string(b), err
}

// awaitRoutes waits until both addresses are routed to exactly these nodes and each node has responded.
func (r *bgpFixture) awaitRoutes(nodes string) {
	r.Helper()
	for _, addr := range []string{bgpServiceIPv4, bgpServiceIPv6} {
		poll.Until(r.T, time.Minute, addr+" is routed to "+nodes, func() bool { return r.nextHops(addr) == nodes })
		for _, n := range nodes {
			poll.Until(r.T, time.Minute, string(n)+" answers at "+addr, func() bool { who, _ := r.requestFromRouter("tcp", addr, "80"); return who == string(n) })
		}
	}
}

func (r *bgpFixture) patchService(service string) {
	_, err := r.api.CoreV1().Services("default").Patch(r.Context(), "web", types.MergePatchType, []byte(service), metav1.PatchOptions{})
	must(r.T, err)
}

func (r *bgpFixture) awaitEvent(what string) {
	r.Helper()
	poll.Until(r.T, time.Minute, "an event says "+what, func() bool { return len(r.events.Events) > 0 && strings.Contains(<-r.events.Events, what) })
}
