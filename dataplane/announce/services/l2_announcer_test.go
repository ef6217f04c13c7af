package services

import (
	"fmt"
	"log/slog"
	"math"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"
	"k8s.io/client-go/tools/record"
	"k8s.io/utils/ptr"

	"github.com/tripod-cluster/tripod/api/pool"
	"github.com/tripod-cluster/tripod/dataplane/announce"
	"github.com/tripod-cluster/tripod/dataplane/netrules"
	"github.com/tripod-cluster/tripod/dataplane/nettest"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

// Exactly one node holds an address. When that node is drained, another one takes over and updates the neighbours'
// caches.
func TestL2Announcer_MovesOnDrain(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	forEachFamily(t, testMovesOnDrain)
}

func testMovesOnDrain(t *testing.T, web string) {
	hosts := newL2Network(t, 3)
	client := hosts[2]
	api := fake.NewClientset(node("a"), node("b"), loadBalancer("web", makeDualStack))
	dir := t.TempDir()
	hosts[0].startAnnouncer(t, "a", filepath.Join(dir, "a"), api)
	hosts[1].startAnnouncer(t, "b", filepath.Join(dir, "b"), api)
	first, _ := chooseOwner(serviceAddress{addr: netip.MustParseAddr(web)}, []nodeInfo{{name: "a", alive: true}, {name: "b", alive: true}})
	holder, other := hosts[0], hosts[1]
	if first == "b" {
		holder, other = other, holder
	}
	// Give the client a stale neighbour entry, as after a node failure. The announcement must correct it.
	stale := &netlink.Neigh{LinkIndex: client.link.Attrs().Index, State: netlink.NUD_STALE, IP: net.ParseIP(web), HardwareAddr: net.HardwareAddr{2, 0, 0, 0, 0, 9}}
	if err := client.net.NeighSet(stale); err != nil {
		t.Fatal(err)
	}
	onlyHolder := func(h, not *host) func() bool {
		return func() bool {
			return h.addressLifetime(t, web) > 0 && not.addressLifetime(t, web) == 0 && client.cachedMAC(t, web) == h.link.Attrs().HardwareAddr.String()
		}
	}
	poll.Until(t, time.Minute, "only the owner holds the address, and the client has its MAC", onlyHolder(holder, other))
	drain := func(unschedulable bool) {
		n, err := api.CoreV1().Nodes().Get(t.Context(), first, metav1.GetOptions{})
		if err != nil {
			t.Fatal(err)
		}
		n.Spec.Unschedulable = unschedulable
		if _, err := api.CoreV1().Nodes().Update(t.Context(), n, metav1.UpdateOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	drain(true)
	poll.Until(t, time.Minute, "the address moves to the other node", onlyHolder(other, holder))
	drain(false)
	poll.Until(t, time.Minute, "the address moves back", onlyHolder(holder, other))
	if err := api.CoreV1().Services("default").Delete(t.Context(), "web", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	poll.Until(t, time.Minute, "the address is released", func() bool { return holder.addressLifetime(t, web) == 0 && other.addressLifetime(t, web) == 0 })
}

// Addresses survive a restart of noded, even without a control plane. They expire if noded stays down.
func TestL2Announcer_RestartAndExpiry(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	hosts := newL2Network(t, 1)
	state := filepath.Join(t.TempDir(), "announced.json")
	stop := hosts[0].startAnnouncer(t, "a", state, fake.NewClientset(node("a"), loadBalancer("web", nil)))
	poll.Until(t, time.Minute, "the node holds the address", func() bool { return hosts[0].addressLifetime(t, web) > 0 })
	stop()
	left := hosts[0].addressLifetime(t, web)
	if left == 0 {
		t.Fatal("the address was removed on exit, want it kept")
	}
	poll.Until(t, time.Minute, "the address's lifetime decreases", func() bool { return hosts[0].addressLifetime(t, web) < left })
	next := hosts[0].startAnnouncer(t, "a", state, nil) // The caches never sync.
	poll.Until(t, time.Minute, "the address is renewed", func() bool { return hosts[0].addressLifetime(t, web) >= left })
	next()
	poll.Until(t, time.Minute, "the address expires", func() bool { return hosts[0].addressLifetime(t, web) == 0 })
	hosts[0].startAnnouncer(t, "a", state, nil)() // Run adopts addresses before it notices the cancellation.
	if hosts[0].addressLifetime(t, web) != 0 {
		t.Error("the node reacquired an expired address without the control plane")
	}
}

// A node without control plane contact has stale caches. It yields to a machine that claims its address until contact
// returns. A node with contact defends the address.
func TestL2Announcer_YieldsWithoutControlPlane(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	forEachFamily(t, testYieldsWithoutControlPlane)
}

func testYieldsWithoutControlPlane(t *testing.T, web string) {
	hosts := newL2Network(t, 2)
	hosts[0].startAnnouncer(t, "a", filepath.Join(t.TempDir(), "a"), fake.NewClientset(node("a"), loadBalancer("web", makeDualStack)))
	mine := hosts[0].link.Attrs().HardwareAddr.String()
	poll.Until(t, time.Minute, "the node holds the address", func() bool { return hosts[0].addressLifetime(t, web) > 0 })
	var otherConn *announce.Conn
	hosts[1].inNetns(t, func() (err error) {
		otherConn, err = announce.Open(hosts[1].link, netip.MustParseAddr(web), func(announce.Advertisement) {})
		return err
	})
	defer otherConn.Close()
	take := func() { must(t, otherConn.Announce(netip.MustParseAddr(web))) }
	stale := &netlink.Neigh{LinkIndex: hosts[1].link.Attrs().Index, State: netlink.NUD_STALE, IP: net.ParseIP(web), HardwareAddr: net.HardwareAddr{2, 0, 0, 0, 0, 9}}
	if err := hosts[1].net.NeighSet(stale); err != nil {
		t.Fatal(err)
	}
	take()
	poll.Until(t, time.Minute, "the client's neighbour cache has this node's MAC address again", func() bool { return hosts[1].cachedMAC(t, web) == mine })
	if hosts[0].addressLifetime(t, web) == 0 {
		t.Fatal("the node yielded despite control plane contact, want it to defend the address")
	}
	hosts[0].apiUnreachable.Store(true)
	poll.Until(t, time.Minute, "the node yields the address", func() bool { take(); return hosts[0].addressLifetime(t, web) == 0 })
	poll.Until(t, time.Minute, "Healthy reports the yielded address", func() bool { return hosts[0].announcer.Healthy() != nil })
	hosts[0].apiUnreachable.Store(false)
	poll.Until(t, time.Minute, "the node holds the address again", func() bool { return hosts[0].addressLifetime(t, web) > 0 })
}

// With externalTrafficPolicy Local, the address moves to the node that has a ready pod.
func TestL2Announcer_LocalPolicyFollowsPods(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	hosts := newL2Network(t, 2)
	on := func(node string) *discoveryv1.EndpointSlice {
		return &discoveryv1.EndpointSlice{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "web-1", Labels: map[string]string{discoveryv1.LabelServiceName: "web"}},
			Endpoints: []discoveryv1.Endpoint{{NodeName: &node, Conditions: discoveryv1.EndpointConditions{Ready: ptr.To(true)}}}}
	}
	localService := loadBalancer("web", func(s *corev1.Service) { s.Spec.ExternalTrafficPolicy = corev1.ServiceExternalTrafficPolicyLocal })
	api := fake.NewClientset(node("a"), node("b"), localService, on("a"))
	dir := t.TempDir()
	for i, name := range []string{"a", "b"} {
		hosts[i].startAnnouncer(t, name, filepath.Join(dir, name), api)
	}
	poll.Until(t, time.Minute, "the pod's node holds the address", func() bool { return hosts[0].addressLifetime(t, web) > 0 && hosts[1].addressLifetime(t, web) == 0 })
	for i, name := range []string{"b", "a"} {
		if _, err := api.DiscoveryV1().EndpointSlices("default").Update(t.Context(), on(name), metav1.UpdateOptions{}); err != nil {
			t.Fatal(err)
		}
		poll.Until(t, time.Minute, "the address moves with the pod", func() bool { return hosts[1-i].addressLifetime(t, web) > 0 && hosts[i].addressLifetime(t, web) == 0 })
	}
}

// The failure detector triggers a failover before the control plane marks the node NotReady.
func TestL2Announcer_FailoverFromUnreachableNode(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	var unreachable atomic.Pointer[string]
	changed := make(chan struct{}, 1)
	hosts := newL2Network(t, 2)
	api := fake.NewClientset(node("a"), node("b"), loadBalancer("web", nil))
	first, _ := chooseOwner(serviceAddress{addr: netip.MustParseAddr(web)}, []nodeInfo{{name: "a", alive: true}, {name: "b", alive: true}})
	other := map[string]string{"a": "b", "b": "a"}[first]
	hosts[0].configure = func(c *Config) {
		c.Changed = changed
		c.Alive = func(name string) bool { d := unreachable.Load(); return d == nil || *d != name }
	}
	hosts[0].startAnnouncer(t, other, filepath.Join(t.TempDir(), "other"), api)
	poll.Until(t, time.Minute, "the Node cache has synced", func() bool { return hosts[0].announcer.cfg.Nodes.Informer().HasSynced() })
	if hosts[0].addressLifetime(t, web) > 0 {
		t.Fatal("the node acquired the address while its owner is alive")
	}
	unreachable.Store(&first)
	changed <- struct{}{}
	poll.Until(t, time.Minute, "the node takes the address over", func() bool { return hosts[0].addressLifetime(t, web) > 0 })
}

// A pool may contain an address of the host itself, which must stay permanent.
func TestL2Announcer_RejectsHostAddress(t *testing.T) {
	hosts := newL2Network(t, 1)
	own := loadBalancer("web", func(s *corev1.Service) {
		s.Annotations[pool.GivenKey], s.Status.LoadBalancer.Ingress[0].IP = "192.0.2.1@office", "192.0.2.1"
	})
	stop := hosts[0].startAnnouncer(t, "a", filepath.Join(t.TempDir(), "a"), fake.NewClientset(node("a"), own))
	poll.Until(t, time.Minute, "Healthy reports the host address", func() bool {
		err := hosts[0].announcer.Healthy()
		return err != nil && strings.Contains(err.Error(), "192.0.2.1 is an address of this machine itself")
	})
	stop()
	all, err := hosts[0].net.AddrList(hosts[0].link, netlink.FAMILY_V4)
	if err != nil || len(all) != 1 || all[0].ValidLft != math.MaxUint32 {
		t.Errorf("got addresses %v, %v; want one permanent address", all, err)
	}
}

// An open connection survives a move of its address and a subsequent restart of noded. New connections go to the new
// owner.
func TestL2Announcer_ConnectionsSurviveMove(t *testing.T) {
	forEachFamily(t, testConnectionsSurviveMove)
}

func testConnectionsSurviveMove(t *testing.T, web string) {
	hosts := newL2Network(t, 3)
	client := hosts[2]
	api := fake.NewClientset(node("a"), node("b"), loadBalancer("web", makeDualStack))
	dir := t.TempDir()
	stops := map[string]func(){}
	names := []string{"a", "b"}
	for i, name := range names {
		// As with IPVS, every node accepts traffic for the Service, but only the owner answers ARP.
		hosts[i].inNetns(t, func() error {
			if err := os.WriteFile("/proc/sys/net/ipv4/conf/all/arp_ignore", []byte("1"), 0o644); err != nil {
				return err
			}
			lo, err := netlink.LinkByName("lo")
			if err == nil {
				err = netlink.LinkSetUp(lo)
			}
			if err == nil {
				err = netlink.AddrAdd(lo, &netlink.Addr{IPNet: netlink.NewIPNet(net.ParseIP(web)), Flags: unix.IFA_F_NODAD})
			}
			if err != nil {
				return err
			}
			l, err := net.Listen("tcp", net.JoinHostPort(web, "80"))
			if err != nil {
				return err
			}
			t.Cleanup(func() { l.Close() })
			go func() {
				for {
					c, err := l.Accept()
					if err != nil {
						return
					}
					go func() {
						defer c.Close()
						for b := make([]byte, 1); ; {
							if _, err := c.Read(b); err != nil {
								return
							}
							if _, err := c.Write([]byte(name)); err != nil {
								return
							}
						}
					}()
				}
			}()
			return nil
		})
		stops[name] = hosts[i].startAnnouncer(t, name, filepath.Join(dir, name), api)
	}
	dial := func() (c net.Conn) {
		t.Helper()
		client.inNetns(t, func() (err error) {
			c, err = net.DialTimeout("tcp", net.JoinHostPort(web, "80"), 10*time.Second)
			return err
		})
		t.Cleanup(func() { c.Close() })
		return c
	}
	responder := func(c net.Conn) string {
		t.Helper()
		b := make([]byte, 1)
		if err := c.SetDeadline(time.Now().Add(20 * time.Second)); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Write(b); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Read(b); err != nil {
			t.Fatal(err)
		}
		return string(b)
	}
	of := func(name string) *host { return hosts[slices.Index(names, name)] }
	first, _ := chooseOwner(serviceAddress{addr: netip.MustParseAddr(web)}, []nodeInfo{{name: "a", alive: true}, {name: "b", alive: true}})
	second := map[string]string{"a": "b", "b": "a"}[first]
	// These hosts have no Service rules, so connection tracking starts only with the hand-over table.
	poll.Until(t, time.Minute, "the owner holds the address and tracks connections", func() bool {
		var tracks bool
		of(first).inNetns(t, func() error { tracks = hasNFTable(handoverTable, web); return nil })
		return tracks && of(first).addressLifetime(t, web) > 0 && of(second).addressLifetime(t, web) == 0
	})
	open := dial()
	if got := responder(open); got != first {
		t.Fatalf("%s answers, want %s", got, first)
	}
	n, err := api.CoreV1().Nodes().Get(t.Context(), first, metav1.GetOptions{})
	if err != nil {
		t.Fatal(err)
	}
	n.Spec.Unschedulable = true
	if _, err := api.CoreV1().Nodes().Update(t.Context(), n, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	poll.Until(t, time.Minute, "only the new owner holds the address, and the client has its MAC", func() bool {
		return of(second).addressLifetime(t, web) > 0 && of(first).addressLifetime(t, web) == 0 && client.cachedMAC(t, web) == of(second).link.Attrs().HardwareAddr.String()
	})
	if got := responder(open); got != first {
		t.Errorf("the open connection reached %s, want the previous owner", got)
	}
	if got := responder(dial()); got != second {
		t.Errorf("%s answers a new connection, want %s", got, second)
	}
	stops[second]()
	of(second).startAnnouncer(t, second, filepath.Join(dir, second), api)
	poll.Until(t, time.Minute, "the restarted announcer holds the address", func() bool { return slices.Contains(of(second).announcer.Addresses(), netip.MustParseAddr(web)) })
	if got := responder(open); got != first {
		t.Errorf("after a restart the open connection reached %s, want the previous owner", got)
	}
}

// hasNFTable reports whether the caller's network namespace has an nftables table in the family of addr.
func hasNFTable(name, addr string) bool {
	table, err := netrules.OpenTable(families[familyIndex(netip.MustParseAddr(addr))], name)
	if err != nil {
		return false
	}
	defer func() { _ = table.Close() }()
	exists, err := table.Exists()
	return exists && err == nil
}

// During a partition, both the owner and the failover node hold the address. When it heals, one yields and the
// neighbours are updated, even though each node still considers the other unreachable.
func TestL2Announcer_PartitionHeals(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	forEachFamily(t, testPartitionHeals)
}

func testPartitionHeals(t *testing.T, web string) {
	hosts := newL2Network(t, 3)
	client := hosts[2]
	api := fake.NewClientset(node("a"), node("b"), loadBalancer("web", makeDualStack))
	first, _ := chooseOwner(serviceAddress{addr: netip.MustParseAddr(web)}, []nodeInfo{{name: "a", alive: true}, {name: "b", alive: true}})
	names := []string{"a", "b"}
	i := slices.Index(names, first)
	holder, other := hosts[i], hosts[1-i]
	var partitioned atomic.Bool
	changed := map[*host]chan struct{}{}
	for i, name := range names {
		changed[hosts[i]] = make(chan struct{}, 1)
		hosts[i].configure = func(c *Config) {
			c.Changed, c.Alive = changed[hosts[i]], func(n string) bool { return n == name || !partitioned.Load() }
		}
		hosts[i].startAnnouncer(t, name, filepath.Join(t.TempDir(), name), api)
	}
	poll.Until(t, time.Minute, "the owner holds the address", func() bool { return holder.addressLifetime(t, web) > 0 && other.addressLifetime(t, web) == 0 })
	cable, err := netlink.LinkByName(fmt.Sprintf("port%d", i))
	must(t, err)
	client.setStaleNeighbour(t, web)
	clientUses := func(h *host) bool {
		return h.addressLifetime(t, web) > 0 && client.cachedMAC(t, web) == h.link.Attrs().HardwareAddr.String()
	}
	must(t, netlink.LinkSetNoMaster(cable))
	partitioned.Store(true)
	changed[holder] <- struct{}{}
	changed[other] <- struct{}{}
	poll.Until(t, time.Minute, "both nodes hold the address, and the client has the failover node's MAC", func() bool { return holder.addressLifetime(t, web) > 0 && clientUses(other) })
	must(t, netlink.LinkSetMasterByIndex(cable, cable.Attrs().MasterIndex))
	poll.Until(t, time.Minute, "only the owner holds the address, and the client has its MAC", func() bool {
		other.inNetns(t, func() error { // Fill the neighbour table, as the failure detector's pings would.
			c, err := net.Dial("udp", fmt.Sprintf("192.0.2.%d:9", i+1))
			if err == nil {
				defer c.Close()
				_, err = c.Write(nil)
			}
			return err
		})
		return clientUses(holder) && other.addressLifetime(t, web) == 0
	})
	must(t, netlink.LinkSetNoMaster(cable))
	poll.Until(t, time.Minute, "the address fails over again", func() bool { return clientUses(other) })
}

// A node whose link returns sees the others as unreachable for a few more seconds. It must not take over their
// addresses.
func TestL2Announcer_NoTakeoverAfterLinkReturns(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	forEachFamily(t, func(t *testing.T, web string) {
		hosts := newL2Network(t, 2)
		api := fake.NewClientset(node("a"), node("b"), loadBalancer("web", makeDualStack))
		first, _ := chooseOwner(serviceAddress{addr: netip.MustParseAddr(web)}, []nodeInfo{{name: "a", alive: true}, {name: "b", alive: true}})
		second := map[string]string{"a": "b", "b": "a"}[first]
		stop := hosts[0].startAnnouncer(t, first, filepath.Join(t.TempDir(), first), api)
		poll.Until(t, time.Minute, "the owner holds the address", func() bool { return hosts[0].addressLifetime(t, web) > 0 })
		events := record.NewFakeRecorder(100)
		hosts[1].configure = func(c *Config) { c.Alive, c.Events = func(n string) bool { return n == second }, events }
		cable, err := netlink.LinkByName("port1")
		must(t, err)
		must(t, netlink.LinkSetDown(cable))
		hosts[1].startAnnouncer(t, second, filepath.Join(t.TempDir(), second), api)
		expectNoTakeover := func() {
			t.Helper()
			for end := time.After(probeReplyTTL + 2*failoverProbeInterval); ; {
				select {
				case e := <-events.Events:
					if strings.HasPrefix(e, "Normal Announced") && strings.HasSuffix(e, web) {
						t.Fatal(e)
					}
				case <-end:
					return
				}
			}
		}
		expectNoTakeover()
		must(t, netlink.LinkSetUp(cable))
		expectNoTakeover()
		stop()
		hosts[0].inNetns(t, func() error { _, err := announce.Remove(hosts[0].link, netip.MustParseAddr(web)); return err })
		poll.Until(t, time.Minute, "the node takes over once probes go unanswered", func() bool { return hosts[1].addressLifetime(t, web) > 0 })
	})
}

// A partitioned node may have announced any address, so the owners announce theirs again when it returns.
func TestL2Announcer_ReannouncesWhenNodeReturns(t *testing.T) {
	hosts := newL2Network(t, 2)
	holder, client := hosts[0], hosts[1]
	machines := []nodeInfo{{name: "a", alive: true}, {name: "b", alive: true}, {name: "c", alive: true}}
	var order []string // the owner, the fallback owner, and a node that is never chosen
	for len(machines) > 0 {
		name, _ := chooseOwner(serviceAddress{addr: netip.MustParseAddr(web)}, machines)
		order = append(order, name)
		machines = slices.DeleteFunc(machines, func(m nodeInfo) bool { return m.name == name })
	}
	partitioned := true
	k := holder.manualAnnouncer(t, order[0], func(n string) bool { return n != order[2] || !partitioned }, loadBalancer("web", nil), order...)
	k.advance(t, renewInterval) // Finish the initial announcements.
	client.setStaleNeighbour(t, web)
	partitioned = false
	k.advance(t, renewInterval)
	poll.Until(t, time.Minute, "the client has the owner's MAC again", func() bool { return client.cachedMAC(t, web) == holder.link.Attrs().HardwareAddr.String() })
}

// A machine that probes an address may have taken it over earlier, and one that claims it may be wrong. The owner
// announces again in both cases.
func TestL2Announcer_ReannouncesAfterConflict(t *testing.T) {
	forEachFamily(t, func(t *testing.T, web string) {
		hosts := newL2Network(t, 2)
		k := hosts[0].manualAnnouncer(t, "a", nil, loadBalancer("web", makeDualStack), "a")
		k.advance(t, renewInterval)
		for asks, within := range map[bool]time.Duration{true: releaseDelay, false: 2 * addressDefenseDelay} {
			hosts[1].setStaleNeighbour(t, web)
			k.onAdvertisement(announce.Advertisement{Addr: netip.MustParseAddr(web), Asks: asks}, k.now)
			k.advance(t, within)
			poll.Until(t, time.Minute, "the client has the owner's MAC", func() bool { return hosts[1].cachedMAC(t, web) == hosts[0].link.Attrs().HardwareAddr.String() })
		}
	})
}

// A node without a link sees all others as down. It must not acquire their addresses and answer for them when the link
// returns.
func TestL2Announcer_AcquiresNothingWithoutLink(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	hosts := newL2Network(t, 1)
	cable, err := netlink.LinkByName("port0")
	if err != nil {
		t.Fatal(err)
	}
	if err := netlink.LinkSetDown(cable); err != nil {
		t.Fatal(err)
	}
	poll.Until(t, time.Minute, "the interface has lost its carrier", func() bool {
		l, err := hosts[0].net.LinkByName("eth0")
		return err == nil && l.Attrs().RawFlags&unix.IFF_RUNNING == 0
	})
	hosts[0].startAnnouncer(t, "a", filepath.Join(t.TempDir(), "a"), fake.NewClientset(node("a"), loadBalancer("web", nil)))
	poll.Until(t, time.Minute, "Healthy reports the missing link", func() bool {
		err := hosts[0].announcer.Healthy()
		return err != nil && strings.Contains(err.Error(), "has no link")
	})
	if hosts[0].addressLifetime(t, web) > 0 {
		t.Error("the node acquired the address without a link")
	}
	if err := netlink.LinkSetUp(cable); err != nil {
		t.Fatal(err)
	}
	poll.Until(t, time.Minute, "the node holds the address", func() bool { return hosts[0].addressLifetime(t, web) > 0 })
}

// Replacing a Service drops its allocation annotation until the control plane restores it.
func TestL2Announcer_ReplacedServiceKeepsAddress(t *testing.T) {
	h := newL2Network(t, 1)[0]
	k := h.manualAnnouncer(t, "a", nil, loadBalancer("web", nil), "a")
	k.advance(t, renewInterval)
	unannotated := loadBalancer("web", func(s *corev1.Service) { s.Annotations = nil })
	must(t, k.cfg.Services.Informer().GetStore().Update(unannotated))
	if k.advance(t, missingAnnotationGrace/2); h.addressLifetime(t, web) == 0 {
		t.Fatal("the address was released within the grace period")
	}
	must(t, k.cfg.Services.Informer().GetStore().Delete(unannotated))
	if k.advance(t, 2*releaseDelay); h.addressLifetime(t, web) > 0 {
		t.Error("the address is still held after the Service was deleted")
	}
}

// Two clusters may use the same pool by mistake. Their defending announcements must not flood the network (RFC 5227
// section 2.4).
func TestL2Announcer_DefenceIsRateLimited(t *testing.T) {
	k := New(Config{Cluster: Cluster{Logger: slog.New(slog.DiscardHandler)}})
	a, now, defences := netip.MustParseAddr(web), time.Now(), 0
	h := &heldAddress{announcementsSent: announceCount}
	k.held[a] = h
	for end := now.Add(time.Minute); now.Before(end); now = now.Add(announceInterval) {
		k.onConflict(announce.Advertisement{Addr: a, From: net.HardwareAddr{2, 0, 0, 0, 0, 9}}, now)
		if h.announcementsSent < announceCount && !now.Before(h.announceAt) {
			h.announcementsSent++
			defences++
		}
	}
	if defences < 5 || defences > 7 {
		t.Errorf("%d defences in a minute, want one in ten seconds", defences)
	}
}

func TestL2Announcer_AnnouncesCurrentMAC(t *testing.T) {
	forEachFamily(t, func(t *testing.T, web string) {
		hosts, next := newL2Network(t, 2), net.HardwareAddr{2, 0, 0, 0, 0, 7}
		k := hosts[0].manualAnnouncer(t, "a", nil, loadBalancer("web", makeDualStack), "a")
		k.advance(t, announceInterval)
		must(t, hosts[0].net.LinkSetHardwareAddr(hosts[0].link, next))
		hosts[1].setStaleNeighbour(t, web)
		k.advance(t, renewInterval)
		poll.Until(t, time.Minute, "the client has the new MAC", func() bool { return hosts[1].cachedMAC(t, web) == next.String() })
	})
}

// systemd resumes a stopped process in order to terminate it. By then its addresses may have expired.
func TestL2Announcer_ExitSkipsExpiredAddress(t *testing.T) {
	h := newL2Network(t, 1)[0]
	k := h.manualAnnouncer(t, "a", nil, loadBalancer("web", nil), "a")
	k.advance(t, renewInterval)
	h.inNetns(t, func() error {
		_, err := announce.Remove(h.link, netip.MustParseAddr(web)) // Simulate expiry.
		k.renewOnExit(k.now.Add(Lifetime))
		return err
	})
	if h.addressLifetime(t, web) > 0 {
		t.Error("the expired address was added again on exit")
	}
}

// cordon marks node a unschedulable, so that node b becomes the owner.
func (s *manualAnnouncer) cordon(t *testing.T) {
	a := node("a")
	a.Spec.Unschedulable = true
	must(t, s.cfg.Nodes.Informer().GetStore().Replace([]any{a, node("b")}, ""))
}

func TestL2Announcer_MoveEndsAnnotationGrace(t *testing.T) {
	h := newL2Network(t, 1)[0]
	k := h.manualAnnouncer(t, "a", nil, loadBalancer("web", nil), "a")
	k.advance(t, renewInterval)
	must(t, k.cfg.Services.Informer().GetStore().Update(loadBalancer("web", func(s *corev1.Service) { s.Annotations = nil })))
	k.advance(t, releaseDelay)
	k.cordon(t)
	must(t, k.cfg.Services.Informer().GetStore().Update(loadBalancer("web", nil)))
	if k.advance(t, 2*releaseDelay); h.addressLifetime(t, web) > 0 {
		t.Error("the previous owner still holds the address, want it released")
	}
}

func TestL2Announcer_FailoverAfterEarlierYield(t *testing.T) {
	h, apiReachable, dead := newL2Network(t, 1)[0], false, ""
	k := h.manualAnnouncer(t, "a", func(n string) bool { return n != dead }, loadBalancer("web", nil), "a")
	k.cfg.Heard = func() bool { return apiReachable }
	k.advance(t, renewInterval)
	for range 2 {
		k.onAdvertisement(announce.Advertisement{Addr: netip.MustParseAddr(web)}, k.now)
	}
	if k.advance(t, renewInterval); h.addressLifetime(t, web) > 0 {
		t.Fatal("the node still holds the address, want it yielded")
	}
	apiReachable = true
	k.cordon(t)
	k.advance(t, renewInterval)
	apiReachable, dead = false, "b"
	k.advance(t, probeReplyTTL) // The node probes first.
	if k.advance(t, renewInterval); h.addressLifetime(t, web) == 0 {
		t.Error("the node did not take the address over")
	}
}
