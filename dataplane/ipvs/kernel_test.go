package ipvs

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/moby/ipvs"
	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// startBackend does what a starting noded does.
func startBackend(t *testing.T, services ...*dataplane.Service) *Backend {
	t.Helper()
	if !Present() && os.Getenv("TRIPOD_GUEST") == "" {
		t.Skip("this kernel has no IPVS; make suite NAME=guest runs this test")
	}
	b, err := New(Config{})
	must(t, err)
	t.Cleanup(func() { must(t, errors.Join(b.Cleanup(context.Background()), b.Close())) })
	must(t, b.Sync(t.Context(), services))
	return b
}

func testAddr(f dataplane.Family, network, host int) netip.Addr {
	if f == dataplane.IPv6 {
		return netip.MustParseAddr(fmt.Sprintf("fd00:%d::%d", network, host))
	}
	return netip.AddrFrom4([4]byte{10, byte(network), 0, byte(host)})
}

func numberedService(f dataplane.Family, n int, pods ...int) *dataplane.Service {
	s := &dataplane.Service{ID: dataplane.ID{Name: fmt.Sprint(n), Protocol: dataplane.TCP, Family: f}, ClusterIP: testAddr(f, 96, n), ServicePort: 80}
	for _, pod := range pods {
		s.Endpoints = append(s.Endpoints, dataplane.Endpoint{Addr: netip.AddrPortFrom(testAddr(f, 128, pod), 8080), Ready: true, Local: pod == 1})
	}
	return s
}

func randomService(r *rand.Rand) *dataplane.Service {
	f, n := []dataplane.Family{dataplane.IPv4, dataplane.IPv6}[r.IntN(2)], 1+r.IntN(3)
	var pods []int
	for pod := range []int{0, 3, 3, 6, 6, 250}[r.IntN(6)] {
		if r.IntN(2) == 0 {
			pods = append(pods, pod+1)
		}
	}
	s := numberedService(f, n, pods...)
	s.Protocol = []dataplane.Protocol{dataplane.TCP, dataplane.UDP}[r.IntN(2)]
	s.AffinityTimeout = time.Duration(r.IntN(3)) * time.Minute
	if r.IntN(2) == 0 {
		s.LoadBalancerIPs, s.ExternalLocal = []netip.Addr{testAddr(f, 97, n)}, r.IntN(2) == 0
		s.SourceRanges = []netip.Prefix{netip.PrefixFrom(testAddr(f, 98, 0), 8*r.IntN(4))}
	}
	return s
}

// checkKernel compares the Services' plans with what the netlink libraries read from the kernel.
func checkKernel(t *testing.T, b *Backend, services ...*dataplane.Service) {
	t.Helper()
	got, want := map[string]bool{}, map[string]bool{}
	for _, s := range services {
		p, err := plan(s, nodeAddrs{})
		must(t, err)
		for _, v := range p.servers {
			p.entries = append(p.entries, in(setServers, v.key))
			want[fmt.Sprintln(v.key, "rr", v.affinity > 0, v.affinity)] = true
			for _, d := range v.dests {
				want[fmt.Sprintln(v.key, d.Addr(), d.Port(), 1, ipvs.ConnectionFlagMasq)] = true
			}
		}
		for _, e := range p.entries {
			want[fmt.Sprintln(e.set.of(s.Family), key(e.addr, e.port, e.proto), e.other)] = true
		}
		for _, a := range p.addrs {
			want[netip.PrefixFrom(a, a.BitLen()).String()] = true
		}
	}
	toAddr := func(ip net.IP) netip.Addr {
		a, _ := netip.AddrFromSlice(ip)
		return a.Unmap()
	}
	servers, err := b.vs.GetServices()
	must(t, err)
	for _, v := range servers {
		k := key(toAddr(v.Address), v.Port, dataplane.Protocol(v.Protocol))
		got[fmt.Sprintln(k, v.SchedName, v.Flags&persistent != 0, v.Timeout)] = true
		dests, err := b.vs.GetDestinations(v)
		must(t, err)
		for _, d := range dests {
			got[fmt.Sprintln(k, d.Address, d.Port, d.Weight, d.ConnectionFlags)] = true
		}
	}
	sets, err := netlink.IpsetListAll()
	must(t, err)
	for _, set := range sets {
		for _, e := range set.Entries {
			k, other := key(toAddr(e.IP), 0, 0), netip.PrefixFrom(toAddr(e.IP2), 8*len(e.IP2))
			if e.Port != nil {
				k = key(toAddr(e.IP), *e.Port, dataplane.Protocol(*e.Protocol))
			}
			if e.CIDR2 != 0 {
				other = netip.PrefixFrom(other.Addr(), int(e.CIDR2))
			}
			got[fmt.Sprintln(set.SetName, k, other)] = true
		}
	}
	addrs, err := netlink.AddrList(b.dev.link, netlink.FAMILY_ALL)
	must(t, err)
	for _, a := range addrs {
		got[a.IPNet.String()] = true
	}
	for line := range got {
		if want[line] {
			delete(got, line)
			delete(want, line)
		}
	}
	if len(got)+len(want) > 0 {
		t.Fatalf("got only in the kernel: %q\nwant also: %q", slices.Sorted(maps.Keys(got)), slices.Sorted(maps.Keys(want)))
	}
}

func checkVerify(t *testing.T, b *Backend, lock sync.Locker, want bool) {
	t.Helper()
	if got, err := b.Verify(t.Context(), lock); got != want || err != nil {
		t.Fatalf("got intact=%v, %v; want %v", got, err, want)
	}
}

func maintain(t *testing.T, b *Backend) {
	t.Helper()
	_, err := b.Maintain(t.Context())
	must(t, err)
}

// contendedLock runs a function whenever it is acquired, as if another goroutine had held it first.
type contendedLock func()

func (l contendedLock) Lock()   { l() }
func (l contendedLock) Unlock() {}

func TestBackend_RandomChangesMatchThePlans(t *testing.T) {
	r, b := rand.New(rand.NewPCG(1, 2)), startBackend(t)
	services := map[dataplane.ID]*dataplane.Service{}
	change := func() {
		if s := randomService(r); r.IntN(4) == 0 {
			delete(services, s.ID)
			must(t, b.Delete(t.Context(), []dataplane.ID{s.ID}))
		} else {
			services[s.ID] = s
			must(t, b.Update(t.Context(), []*dataplane.Service{s}))
		}
	}
	for round := range 8 {
		checkVerify(t, b, contendedLock(change), true)
		if round%3 == 2 { // A Service changes during a restart, while destinations are draining.
			s := randomService(r)
			services[s.ID] = s
			b = startBackend(t, slices.Collect(maps.Values(services))...)
		}
		maintain(t, b)
		checkKernel(t, b, slices.Collect(maps.Values(services))...)
	}
}

func TestVerify_FindsChangesThatSyncRepairs(t *testing.T) {
	s := numberedService(dataplane.IPv4, 1, 1, 2)
	s.ExternalIPs = []netip.Addr{testAddr(s.Family, 97, 1)}
	rival := numberedService(s.Family, 2, 3)
	rival.ExternalIPs = s.ExternalIPs
	b := startBackend(t, s)
	server := &ipvs.Service{Address: s.ClusterIP.AsSlice(), Port: 80, Protocol: unix.IPPROTO_TCP, AddressFamily: unix.AF_INET, SchedName: "lc"}
	dest := func(pod, weight int) *ipvs.Destination {
		return &ipvs.Destination{Address: testAddr(s.Family, 128, pod).AsSlice(), Port: 8080, Weight: weight}
	}
	for name, damage := range map[string]func() error{
		"missing server":      func() error { return b.vs.DelService(server) },
		"other scheduler":     func() error { return b.vs.UpdateService(server) },
		"missing destination": func() error { return b.vs.DelDestination(server, dest(1, 1)) },
		"extra destination":   func() error { return b.vs.NewDestination(server, dest(9, 1)) },
		"weight 0":            func() error { return b.vs.UpdateDestination(server, dest(1, 0)) },
		"default timeout":     func() error { return b.vs.SetConfig(&ipvs.Config{TimeoutTCP: kernelIdleTimeout}) },
		"missing interface":   func() error { return netlink.LinkDel(b.dev.link) },
		"missing address":     func() error { return b.dev.take(s.ClusterIP) },
		"extra address":       func() error { return b.dev.put(rival.ClusterIP) },
		"flushed set":         func() error { return netlink.IpsetFlush(string(setActive)) },
		"extra element":       func() error { return b.families[0].set.put(entry{set: setAddrs, addr: rival.ClusterIP}, true) },
		"missing record": func() error {
			return errors.Join(netlink.IpsetDestroy(string(setServers)), b.vs.NewDestination(server, dest(9, 1)))
		},
		"server deleted with another Service": func() error {
			return errors.Join(b.Update(t.Context(), []*dataplane.Service{rival}), b.Delete(t.Context(), []dataplane.ID{rival.ID}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			must(t, damage())
			checkVerify(t, b, &sync.Mutex{}, false)
			must(t, b.Sync(t.Context(), []*dataplane.Service{s}))
			checkVerify(t, b, &sync.Mutex{}, true)
			maintain(t, b)
			checkKernel(t, b, s)
		})
	}
}

func TestUpdate_RefusedDestinationIsReportedAndLeavesNothing(t *testing.T) {
	b, s := startBackend(t), numberedService(dataplane.IPv6, 1, 1, 2)
	s.Endpoints[1].Addr = netip.MustParseAddrPort("[ff05::1]:8080") // The kernel refuses a multicast destination.
	var failed dataplane.ServiceErrors
	if err := b.Update(t.Context(), []*dataplane.Service{s}); !errors.As(err, &failed) || !errors.Is(failed[s.ID], unix.EINVAL) {
		t.Fatalf("got %v, want EINVAL for the Service", err)
	}
	s = numberedService(dataplane.IPv6, 1, 3)
	must(t, b.Update(t.Context(), []*dataplane.Service{s}))
	maintain(t, b)
	checkKernel(t, b, s)
	must(t, b.Delete(t.Context(), []dataplane.ID{s.ID}))
	checkKernel(t, b)
}

func TestDraining_EstablishedConnectionOutlastsTheLimit(t *testing.T) {
	s := numberedService(dataplane.IPv4, 1, 2)
	b := startBackend(t, s)
	lo, err := netlink.LinkByName("lo")
	must(t, err)
	pod := &netlink.Addr{IPNet: netlink.NewIPNet(s.Endpoints[0].Addr.Addr().AsSlice())}
	must(t, netlink.AddrAdd(lo, pod))
	defer func() { must(t, netlink.AddrDel(lo, pod)) }()
	listener, err := net.Listen("tcp", s.Endpoints[0].Addr.String())
	must(t, err)
	defer listener.Close()
	conn, err := net.Dial("tcp", s.VirtualAddrs()[0].String())
	must(t, err)
	defer conn.Close()

	s = numberedService(dataplane.IPv4, 1, 3)
	must(t, b.Update(t.Context(), []*dataplane.Service{s}))
	table := &b.families[0].table
	table.now = func() time.Time { return time.Now().Add(2 * DrainLimit) }
	if draining, err := table.drained(); !draining || err != nil {
		t.Fatalf("got draining=%v, %v; want the destination to stay for its connection", draining, err)
	}
	must(t, errors.Join(conn.(*net.TCPConn).SetLinger(0), conn.Close()))
	table.now = func() time.Time { return time.Now().Add(3 * DrainLimit) }
	maintain(t, b)
	checkKernel(t, b, s)
}

// A failure of single Services would let a reload replace working rules with none.
func TestSync_FailsAsAWholeWithoutTheScheduler(t *testing.T) {
	service := numberedService(dataplane.IPv4, 1, 1)
	working := startBackend(t, service)
	next, err := New(Config{})
	must(t, err)
	defer func() { must(t, next.Close()) }()
	for _, f := range next.families {
		f.table.sched = "missing"
	}
	err = next.Sync(t.Context(), []*dataplane.Service{service})
	if _, perService := errors.AsType[dataplane.ServiceErrors](err); !errors.Is(err, unix.ENOENT) || perService {
		t.Errorf("got %v, want one error about the scheduler", err)
	}
	checkKernel(t, working, service)
}
