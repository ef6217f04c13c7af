package services

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/tripod-cluster/tripod/announce/pool"
	"github.com/tripod-cluster/tripod/dataplane/nettest"
	"github.com/tripod-cluster/tripod/internal/poll"
	"github.com/tripod-cluster/tripod/internal/rtnetlink"
)

func TestMain(m *testing.M) { nettest.Main(m) }

// host is a machine of the segment, in a network namespace.
type host struct {
	ns   netns.NsHandle
	net  *netlink.Handle
	link netlink.Link
	// deaf: the control plane does not reach the host. keeper is what runs there.
	deaf   atomic.Bool
	keeper *Keeper
	change func(*Config) // if any, before it is made
}

// segment makes machines with one wire between them all: 192.0.2.1 and 2001:db8::1, and so on.
func segment(t *testing.T, n int) []*host {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	origin, err := netns.Get()
	check(err)
	defer func() { check(netns.Set(origin)) }()
	bridge := &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: "wire"}}
	check(netlink.LinkAdd(bridge))
	check(netlink.LinkSetUp(bridge))
	t.Cleanup(func() { _ = netlink.LinkDel(bridge) })
	var out []*host
	for i := range n {
		h := &host{}
		h.ns, err = netns.New()
		check(err)
		check(netns.Set(origin))
		port := fmt.Sprintf("port%d", i)
		check(netlink.LinkAdd(&netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: port}, PeerName: "eth0", PeerNamespace: netlink.NsFd(int(h.ns))}))
		l, err := netlink.LinkByName(port)
		check(err)
		check(netlink.LinkSetMaster(l, bridge))
		check(netlink.LinkSetUp(l))
		h.net, err = netlink.NewHandleAt(h.ns)
		check(err)
		h.link, err = h.net.LinkByName("eth0")
		check(err)
		a, err := netlink.ParseAddr(fmt.Sprintf("192.0.2.%d/24", i+1))
		check(err)
		check(h.net.AddrAdd(h.link, a))
		a, err = netlink.ParseAddr(fmt.Sprintf("2001:db8::%d/64", i+1))
		check(err)
		a.Flags = unix.IFA_F_NODAD
		check(h.net.AddrAdd(h.link, a))
		h.inside(t, func() error { return os.WriteFile("/proc/sys/net/ipv6/conf/eth0/accept_dad", []byte("0"), 0o644) })
		check(h.net.LinkSetUp(h.link))
		t.Cleanup(func() { _ = netlink.LinkDel(l); h.net.Close(); h.ns.Close() })
		// The kernel brings each device up on its own, up to a second later, and drops frames until then.
		poll.Until(t, time.Minute, "the host's interface, its bridge port and the bridge are up", func() bool {
			return isUp(h.net.LinkByName("eth0")) && isUp(netlink.LinkByName(port)) && isUp(netlink.LinkByName(bridge.Name))
		})
		out = append(out, h)
	}
	return out
}

func isUp(link netlink.Link, err error) bool {
	return err == nil && link.Attrs().OperState == netlink.OperUp
}

// has tells how long the host has an address by its kernel, the second that has begun included; 0: it has it not.
func (h *host) has(t *testing.T, addr string) time.Duration {
	t.Helper()
	all, err := rtnetlink.List(func() ([]netlink.Addr, error) { return h.net.AddrList(h.link, netlink.FAMILY_ALL) })
	if err != nil {
		t.Fatal(err)
	}
	for _, a := range all {
		if a.IP.Equal(net.ParseIP(addr)) {
			return time.Duration(a.ValidLft+1) * time.Second
		}
	}
	return 0
}

// believes is the Ethernet address at which the host looks for another.
func (h *host) believes(t *testing.T, addr string) string {
	t.Helper()
	all, err := h.net.NeighList(h.link.Attrs().Index, netlink.FAMILY_ALL)
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range all {
		if n.IP.Equal(net.ParseIP(addr)) {
			return n.HardwareAddr.String()
		}
	}
	return ""
}

// keep runs a Keeper on the host until stop is called. Its informers are filled if api is not nil.
func (h *host) keep(t *testing.T, name, state string, api *fake.Clientset) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	client := api
	if api == nil {
		client = fake.NewClientset()
	}
	f := informers.NewSharedInformerFactory(client, 0)
	cfg := Config{Cluster: cluster(f, name), Heard: func() bool { return !h.deaf.Load() }, StateFile: state}
	if h.change != nil {
		h.change(&cfg)
	}
	k := New(cfg)
	if api != nil {
		f.Start(ctx.Done())
	}
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread() // never unlocked: the thread ends with the goroutine
		if err := netns.Set(h.ns); err != nil {
			done <- err
			return
		}
		done <- k.Run(ctx)
	}()
	stopped := false
	h.keeper = k
	stop = func() {
		if stopped {
			return
		}
		stopped = true
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
	t.Cleanup(stop)
	return stop
}

// node is a or b, which are the first and the second of a segment.
func node(name string) *corev1.Node {
	return &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name}, Status: corev1.NodeStatus{Addresses: []corev1.NodeAddress{
		{Type: corev1.NodeInternalIP, Address: fmt.Sprintf("192.0.2.%d", name[0]-'a'+1)},
		{Type: corev1.NodeInternalIP, Address: fmt.Sprintf("2001:db8::%d", name[0]-'a'+1)}},
		Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}}}}
}

const web, web6 = "192.0.2.100", "2001:db8::100"

// inside runs f in a host's network namespace.
func (h *host) inside(t *testing.T, f func() error) {
	t.Helper()
	must(t, h.do(f))
}

func (h *host) sh(t *testing.T, script string) {
	t.Helper()
	h.inside(t, func() error {
		if out, err := exec.Command("sh", "-ec", script).CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
}

// do runs f in the host's network namespace, for any goroutine.
func (h *host) do(f func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked: the thread ends with the goroutine
		err := netns.Set(h.ns)
		if err == nil {
			err = f()
		}
		done <- err
	}()
	return <-done
}

func (h *host) dial(d *net.Dialer, ctx context.Context, network, address string) (c net.Conn, err error) {
	err = h.do(func() (err error) { c, err = d.DialContext(ctx, network, address); return err })
	return c, err
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// dual gives a Service an address of each family.
func dual(s *corev1.Service) {
	s.Annotations[pool.GivenKey] += "," + web6 + "@office"
	s.Status.LoadBalancer.Ingress = append(s.Status.LoadBalancer.Ingress, corev1.LoadBalancerIngress{IP: web6})
}

// inBoth runs a test about each address of a dual Service.
func inBoth(t *testing.T, f func(t *testing.T, web string)) {
	t.Run("IPv4", func(t *testing.T) { f(t, web) })
	t.Run("IPv6", func(t *testing.T) { f(t, web6) })
}

// mislead has the host look for an address where it is not.
func (h *host) mislead(t *testing.T, addr string) {
	t.Helper()
	must(t, h.net.NeighSet(&netlink.Neigh{LinkIndex: h.link.Attrs().Index, State: netlink.NUD_STALE, IP: net.ParseIP(addr), HardwareAddr: net.HardwareAddr{2, 0, 0, 0, 0, 9}}))
}

// stepped is a Keeper whose caches and clock are the test's.
type stepped struct {
	*Keeper
	host *host
	now  time.Time
}

func (h *host) stepped(t *testing.T, name string, alive func(string) bool, svc *corev1.Service, nodes ...string) *stepped {
	c := cluster(informers.NewSharedInformerFactory(fake.NewClientset(), 0), name)
	must(t, c.Services.Informer().GetStore().Add(svc))
	for _, n := range nodes {
		must(t, c.Nodes.Informer().GetStore().Add(node(n)))
	}
	k := New(Config{Cluster: c, Alive: alive, StateFile: filepath.Join(t.TempDir(), name)})
	t.Cleanup(k.close)
	return &stepped{k, h, time.Now()}
}

// pass has it decide, and do all that is due within a time.
func (s *stepped) pass(t *testing.T, d time.Duration) {
	t.Helper()
	s.host.inside(t, func() error {
		s.decide(t.Context(), s.now)
		for end := s.now.Add(d); s.now.Before(end); {
			s.now = earlier(end, s.work(s.now))
		}
		return nil
	})
}

func cluster(f informers.SharedInformerFactory, name string) Cluster {
	c := Cluster{Services: f.Core().V1().Services(), Slices: f.Discovery().V1().EndpointSlices(), Nodes: f.Core().V1().Nodes(), NodeName: name, Logger: slog.New(slog.DiscardHandler)}
	c.Services.Informer()
	c.Slices.Informer()
	c.Nodes.Informer()
	return c
}
