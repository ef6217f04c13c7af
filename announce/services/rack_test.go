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

	"github.com/tripod-cluster/tripod/announce/bgp/birdtest"
	"github.com/tripod-cluster/tripod/announce/pool"
	"github.com/tripod-cluster/tripod/internal/poll"
	"github.com/tripod-cluster/tripod/internal/rtnetlink"
)

const routed4, routed6 = "198.51.100.7", "2001:db8:7::7"

// routed gives a Service an address of each family, of the pool "rack".
func routed(s *corev1.Service) {
	s.Annotations[pool.GivenKey] = routed4 + "@rack/bgp," + routed6 + "@rack/bgp"
	s.Status.LoadBalancer.Ingress = []corev1.LoadBalancerIngress{{IP: routed4}, {IP: routed6}}
}

// rack is nodes a and b, and a router that is their client too.
type rack struct {
	*testing.T
	nodes     map[string]*host
	router    *host
	bird      *birdtest.Router
	api       *fake.Clientset
	custom    *dynamicfake.FakeDynamicClient
	events    *record.FakeRecorder
	dir       string
	hostStops atomic.Bool
}

func object(t *testing.T, text string) *unstructured.Unstructured {
	u := &unstructured.Unstructured{}
	must(t, yaml.Unmarshal([]byte(text), &u.Object))
	return u
}

// newRack takes the spec of the BGPPeer, and what BIRD has for each node, with %d for the end of the node's address.
func newRack(t *testing.T, peer, neighbour string) *rack {
	hosts := segment(t, 3)
	const ours = "{apiVersion: network.tripod.dev/v1, kind: "
	r := &rack{T: t, nodes: map[string]*host{"a": hosts[0], "b": hosts[1]}, router: hosts[2], dir: t.TempDir(), events: record.NewFakeRecorder(1000),
		api: fake.NewClientset(node("a"), node("b"), balancer("web", routed)),
		custom: dynamicfake.NewSimpleDynamicClient(apiruntime.NewScheme(),
			object(t, ours+"BGPPeer, metadata: {name: top}, spec: {port: 179, "+peer+"}}"),
			object(t, ours+`AddressPool, metadata: {name: rack}, spec: {addresses: [198.51.100.0/24, "2001:db8:7::/64"], announce: [BGP], bgp: {localPreference: 150, communities: ["64512:100", "4200000000:1:2"]}}}`),
			object(t, "{apiVersion: v1, kind: Secret, metadata: {namespace: kube-system, name: bgp-passwords}, data: {top: c2VzYW1lCg==}}"))} // sesame
	r.router.sh(t, "sysctl net.ipv4.fib_multipath_hash_policy=1 net.ipv6.fib_multipath_hash_policy=1")
	protocols := ""
	for i, name := range []string{"a", "b"} {
		protocols += fmt.Sprintf("protocol bgp %s from node { "+neighbour+" }\n", name, i+1)
		// Redirects, which a client beyond the router does not get, would use up its share of ICMP.
		hosts[i].sh(t, fmt.Sprintf(`sysctl net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1
			sysctl net.ipv4.conf.all.send_redirects=0 net.ipv4.conf.eth0.send_redirects=0
			ip route add default via 192.0.2.3; ip route add default via 2001:db8::3
			iptables -t nat -A PREROUTING -p tcp --dport 80 -j DNAT --to 192.0.2.%d
			ip6tables -t nat -A PREROUTING -p tcp --dport 80 -j DNAT --to 2001:db8::%[1]d`, i+1))
		for _, network := range []string{"tcp4", "tcp6"} {
			var l net.Listener
			hosts[i].inside(t, func() (err error) { l, err = net.Listen(network, ":80"); return err })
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

// speak runs a Speaker on a node until stop is called, with a control plane or without.
func (r *rack) speak(name string, controlPlane bool) (s *Speaker, stop func()) {
	ctx, cancel := context.WithCancel(r.Context())
	f := informers.NewSharedInformerFactory(r.api, 0)
	c := cluster(f, name)
	c.Events = r.events
	if controlPlane {
		f.Start(ctx.Done())
	}
	s = NewSpeaker(SpeakerConfig{Cluster: c, Client: r.custom, Serves: func() bool { return true }, HostStops: r.hostStops.Load,
		StateFile: filepath.Join(r.dir, name), Dial: r.nodes[name].dial})
	done := make(chan error)
	go func() { done <- r.nodes[name].do(func() error { return s.Run(ctx) }) }()
	stop = sync.OnceFunc(func() { cancel(); must(r.T, <-done) })
	r.Cleanup(stop)
	return s, stop
}

// hops are the nodes that the router's kernel sends an address to, such as "ab".
func (r *rack) hops(addr string) string {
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

// ask connects from the router, and returns who answers.
func (r *rack) ask(network, addr, port string) (string, error) {
	d := &net.Dialer{Timeout: 20 * time.Second}
	if network == "tcp" {
		d.LocalAddr = &net.TCPAddr{} // a port before the route is chosen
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

// reaches waits until both addresses are routed to these nodes and no others, and each has answered.
func (r *rack) reaches(nodes string) {
	r.Helper()
	for _, addr := range []string{routed4, routed6} {
		poll.Until(r.T, time.Minute, addr+" is routed to "+nodes, func() bool { return r.hops(addr) == nodes })
		for _, n := range nodes {
			poll.Until(r.T, time.Minute, string(n)+" answers at "+addr, func() bool { who, _ := r.ask("tcp", addr, "80"); return who == string(n) })
		}
	}
}

func (r *rack) patch(service string) {
	_, err := r.api.CoreV1().Services("default").Patch(r.Context(), "web", types.MergePatchType, []byte(service), metav1.PatchOptions{})
	must(r.T, err)
}

func (r *rack) tells(what string) {
	r.Helper()
	poll.Until(r.T, time.Minute, "an event says "+what, func() bool { return len(r.events.Events) > 0 && strings.Contains(<-r.events.Events, what) })
}
