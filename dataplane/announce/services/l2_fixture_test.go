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

	"github.com/tripod-cluster/tripod/api/pool"
	"github.com/tripod-cluster/tripod/dataplane/nettest"
	"github.com/tripod-cluster/tripod/internal/host/rtnetlink"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func TestMain(m *testing.M) { nettest.Main(m) }

// host is a simulated machine in its own network namespace.
type host struct {
	ns   netns.NsHandle
	net  *netlink.Handle
	link netlink.Link
	// apiUnreachable simulates the loss of the control plane. announcer is the L2Announcer that runs on the host.
	apiUnreachable atomic.Bool
	announcer      *L2Announcer
	configure      func(*Config) // optionally adjusts the announcer's Config
}

// newL2Network creates n hosts on one bridge, numbered from 192.0.2.1 and 2001:db8::1.
func newL2Network(t *testing.T, n int) []*host {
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
		h.inNetns(t, func() error { return os.WriteFile("/proc/sys/net/ipv6/conf/eth0/accept_dad", []byte("0"), 0o644) })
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

// addressLifetime returns the remaining lifetime of an address, rounded up to seconds, or 0 if the host does not have it.
func (h *host) addressLifetime(t *testing.T, addr string) time.Duration {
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

// cachedMAC returns the MAC address for addr in the host's neighbour cache.
func (h *host) cachedMAC(t *testing.T, addr string) string {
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

// startAnnouncer runs an L2Announcer on the host until stop is called. Its caches sync only if api is not nil.
func (h *host) startAnnouncer(t *testing.T, name, state string, api *fake.Clientset) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	client := api
	if api == nil {
		client = fake.NewClientset()
	}
	f := informers.NewSharedInformerFactory(client, 0)
	cfg := Config{Cluster: cluster(f, name), Heard: func() bool { return !h.apiUnreachable.Load() }, StateFile: state}
	if h.configure != nil {
		h.configure(&cfg)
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
	h.announcer = k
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

// node returns a Ready Node. The names a, b and so on get the addresses of the hosts of newL2Network, in order.
func node(name string) *corev1.Node {
	return &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name}, Status: corev1.NodeStatus{Addresses: []corev1.NodeAddress{
		{Type: corev1.NodeInternalIP, Address: fmt.Sprintf("192.0.2.%d", name[0]-'a'+1)},
		{Type: corev1.NodeInternalIP, Address: fmt.Sprintf("2001:db8::%d", name[0]-'a'+1)}},
		Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}}}}
}

const web, web6 = "192.0.2.100", "2001:db8::100"

// inNetns runs f in a host's network namespace.
func (h *host) inNetns(t *testing.T, f func() error) {
	t.Helper()
	must(t, h.runInNetns(f))
}

func (h *host) runShellScript(t *testing.T, script string) {
	t.Helper()
	prerequisite.Programs(t, "ip")
	h.inNetns(t, func() error {
		if out, err := exec.Command("sh", "-ec", script).CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
}

// runInNetns runs f in the host's network namespace. Any goroutine may call it.
func (h *host) runInNetns(f func() error) error {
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
	err = h.runInNetns(func() (err error) { c, err = d.DialContext(ctx, network, address); return err })
	return c, err
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// makeDualStack adds an IPv6 address to a Service.
func makeDualStack(s *corev1.Service) {
	s.Annotations[pool.GivenKey] += "," + web6 + "@office"
	s.Status.LoadBalancer.Ingress = append(s.Status.LoadBalancer.Ingress, corev1.LoadBalancerIngress{IP: web6})
}

// forEachFamily runs a subtest for each address of a dual-stack Service.
func forEachFamily(t *testing.T, f func(t *testing.T, web string)) {
	t.Run("IPv4", func(t *testing.T) { f(t, web) })
	t.Run("IPv6", func(t *testing.T) { f(t, web6) })
}

// setStaleNeighbour puts a wrong MAC address for addr into the host's neighbour cache.
func (h *host) setStaleNeighbour(t *testing.T, addr string) {
	t.Helper()
	must(t, h.net.NeighSet(&netlink.Neigh{LinkIndex: h.link.Attrs().Index, State: netlink.NUD_STALE, IP: net.ParseIP(addr), HardwareAddr: net.HardwareAddr{2, 0, 0, 0, 0, 9}}))
}

// manualAnnouncer is an L2Announcer whose caches and clock the test controls.
type manualAnnouncer struct {
	*L2Announcer
	host *host
	now  time.Time
}

func (h *host) manualAnnouncer(t *testing.T, name string, alive func(string) bool, svc *corev1.Service, nodes ...string) *manualAnnouncer {
	c := cluster(informers.NewSharedInformerFactory(fake.NewClientset(), 0), name)
	must(t, c.Services.Informer().GetStore().Add(svc))
	for _, n := range nodes {
		must(t, c.Nodes.Informer().GetStore().Add(node(n)))
	}
	k := New(Config{Cluster: c, Alive: alive, StateFile: filepath.Join(t.TempDir(), name)})
	t.Cleanup(k.close)
	return &manualAnnouncer{k, h, time.Now()}
}

// advance reconciles once, then advances the clock by d and runs the timers that become due.
func (s *manualAnnouncer) advance(t *testing.T, d time.Duration) {
	t.Helper()
	s.host.inNetns(t, func() error {
		s.reconcile(t.Context(), s.now)
		for end := s.now.Add(d); s.now.Before(end); {
			s.now = earlier(end, s.runTimers(s.now))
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
