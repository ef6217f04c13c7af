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

	"github.com/tripod-cluster/tripod/announce"
	"github.com/tripod-cluster/tripod/announce/pool"
	"github.com/tripod-cluster/tripod/dataplane/nettest"
	"github.com/tripod-cluster/tripod/internal/poll"
	"github.com/tripod-cluster/tripod/netrules"
)

// One node of several has an address; when it is drained another one has it at once, and the neighbours know.
func TestAnAddressFollowsItsNode(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	inBoth(t, anAddressFollowsItsNode)
}

func anAddressFollowsItsNode(t *testing.T, web string) {
	hosts := segment(t, 3)
	client := hosts[2]
	api := fake.NewClientset(node("a"), node("b"), balancer("web", dual))
	dir := t.TempDir()
	hosts[0].keep(t, "a", filepath.Join(dir, "a"), api)
	hosts[1].keep(t, "b", filepath.Join(dir, "b"), api)
	first, _ := choose(claim{addr: netip.MustParseAddr(web)}, []machine{{name: "a", alive: true}, {name: "b", alive: true}})
	holder, other := hosts[0], hosts[1]
	if first == "b" {
		holder, other = other, holder
	}
	// The client knows the address at neither, as after a failure: it is to hear the announcement.
	stale := &netlink.Neigh{LinkIndex: client.link.Attrs().Index, State: netlink.NUD_STALE, IP: net.ParseIP(web), HardwareAddr: net.HardwareAddr{2, 0, 0, 0, 0, 9}}
	if err := client.net.NeighSet(stale); err != nil {
		t.Fatal(err)
	}
	alone := func(h, not *host) func() bool {
		return func() bool {
			return h.has(t, web) > 0 && not.has(t, web) == 0 && client.believes(t, web) == h.link.Attrs().HardwareAddr.String()
		}
	}
	poll.Until(t, time.Minute, "the node that is chosen has it alone, and is believed", alone(holder, other))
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
	poll.Until(t, time.Minute, "the other one has it", alone(other, holder))
	drain(false)
	poll.Until(t, time.Minute, "it is back", alone(holder, other))
	if err := api.CoreV1().Services("default").Delete(t.Context(), "web", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	poll.Until(t, time.Minute, "nobody has it", func() bool { return holder.has(t, web) == 0 && other.has(t, web) == 0 })
}

// A restart of noded loses no address, also while there is no control plane to ask; a node that hangs loses them.
func TestAnAddressOutlivesNodedAndNotForLong(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	hosts := segment(t, 1)
	state := filepath.Join(t.TempDir(), "announced.json")
	stop := hosts[0].keep(t, "a", state, fake.NewClientset(node("a"), balancer("web", nil)))
	poll.Until(t, time.Minute, "the only node has it", func() bool { return hosts[0].has(t, web) > 0 })
	stop()
	left := hosts[0].has(t, web)
	if left == 0 {
		t.Fatal("gone with noded")
	}
	poll.Until(t, time.Minute, "its time runs", func() bool { return hosts[0].has(t, web) < left })
	next := hosts[0].keep(t, "a", state, nil) // knows nothing of Services
	poll.Until(t, time.Minute, "it is renewed", func() bool { return hosts[0].has(t, web) >= left })
	next()
	poll.Until(t, time.Minute, "the kernel has removed it", func() bool { return hosts[0].has(t, web) == 0 })
	hosts[0].keep(t, "a", state, nil)() // it looks for what was left before it hears that it is to end
	if hosts[0].has(t, web) != 0 {
		t.Error("a node that was away for long takes it back without asking")
	}
}

// A node that the control plane does not reach believes that all is as it was: it leaves an address to the one that took
// it over, and does not take it back before it has heard of the cluster again. One that is reached tells the neighbours.
func TestANodeThatIsCutOffGivesWay(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	inBoth(t, aNodeThatIsCutOffGivesWay)
}

func aNodeThatIsCutOffGivesWay(t *testing.T, web string) {
	hosts := segment(t, 2)
	hosts[0].keep(t, "a", filepath.Join(t.TempDir(), "a"), fake.NewClientset(node("a"), balancer("web", dual)))
	mine := hosts[0].link.Attrs().HardwareAddr.String()
	poll.Until(t, time.Minute, "the only node has it", func() bool { return hosts[0].has(t, web) > 0 })
	var rival *announce.Wire
	hosts[1].inside(t, func() (err error) {
		rival, err = announce.Open(hosts[1].link, netip.MustParseAddr(web), func(announce.Word) {})
		return err
	})
	defer rival.Close()
	take := func() { must(t, rival.Tell(netip.MustParseAddr(web))) }
	stale := &netlink.Neigh{LinkIndex: hosts[1].link.Attrs().Index, State: netlink.NUD_STALE, IP: net.ParseIP(web), HardwareAddr: net.HardwareAddr{2, 0, 0, 0, 0, 9}}
	if err := hosts[1].net.NeighSet(stale); err != nil {
		t.Fatal(err)
	}
	take()
	poll.Until(t, time.Minute, "the client's neighbour cache has this node's MAC address again", func() bool { return hosts[1].believes(t, web) == mine })
	if hosts[0].has(t, web) == 0 {
		t.Fatal("a node that is reached has given way")
	}
	hosts[0].deaf.Store(true)
	poll.Until(t, time.Minute, "it gives way", func() bool { take(); return hosts[0].has(t, web) == 0 })
	poll.Until(t, time.Minute, "it says so", func() bool { return hosts[0].keeper.Healthy() != nil })
	hosts[0].deaf.Store(false)
	poll.Until(t, time.Minute, "it has it again", func() bool { return hosts[0].has(t, web) > 0 })
}

// With policy Local an address is where a ready pod is: it goes there when the pod does.
func TestAnAddressFollowsThePods(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	hosts := segment(t, 2)
	on := func(node string) *discoveryv1.EndpointSlice {
		return &discoveryv1.EndpointSlice{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "web-1", Labels: map[string]string{discoveryv1.LabelServiceName: "web"}},
			Endpoints: []discoveryv1.Endpoint{{NodeName: &node, Conditions: discoveryv1.EndpointConditions{Ready: ptr.To(true)}}}}
	}
	near := balancer("web", func(s *corev1.Service) { s.Spec.ExternalTrafficPolicy = corev1.ServiceExternalTrafficPolicyLocal })
	api := fake.NewClientset(node("a"), node("b"), near, on("a"))
	dir := t.TempDir()
	for i, name := range []string{"a", "b"} {
		hosts[i].keep(t, name, filepath.Join(dir, name), api)
	}
	poll.Until(t, time.Minute, "it is where the pod is", func() bool { return hosts[0].has(t, web) > 0 && hosts[1].has(t, web) == 0 })
	for i, name := range []string{"b", "a"} {
		if _, err := api.DiscoveryV1().EndpointSlices("default").Update(t.Context(), on(name), metav1.UpdateOptions{}); err != nil {
			t.Fatal(err)
		}
		poll.Until(t, time.Minute, "it has gone with the pod", func() bool { return hosts[1-i].has(t, web) > 0 && hosts[i].has(t, web) == 0 })
	}
}

// Who is not heard loses its addresses to others before the control plane has noticed.
func TestWhoIsNotHeardIsLeft(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	var deaf atomic.Pointer[string]
	changed := make(chan struct{}, 1)
	hosts := segment(t, 2)
	api := fake.NewClientset(node("a"), node("b"), balancer("web", nil))
	first, _ := choose(claim{addr: netip.MustParseAddr(web)}, []machine{{name: "a", alive: true}, {name: "b", alive: true}})
	other := map[string]string{"a": "b", "b": "a"}[first]
	hosts[0].change = func(c *Config) {
		c.Changed = changed
		c.Alive = func(name string) bool { d := deaf.Load(); return d == nil || *d != name }
	}
	hosts[0].keep(t, other, filepath.Join(t.TempDir(), "other"), api)
	poll.Until(t, time.Minute, "it knows the nodes", func() bool { return hosts[0].keeper.cfg.Nodes.Informer().HasSynced() })
	if hosts[0].has(t, web) > 0 {
		t.Fatal("it has the address of a node that lives")
	}
	deaf.Store(&first)
	changed <- struct{}{}
	poll.Until(t, time.Minute, "it has the address", func() bool { return hosts[0].has(t, web) > 0 })
}

// A pool may name an address that this machine has anyway. It keeps it as it is.
func TestAMachinesOwnAddressIsNoLoadBalancers(t *testing.T) {
	hosts := segment(t, 1)
	own := balancer("web", func(s *corev1.Service) {
		s.Annotations[pool.GivenKey], s.Status.LoadBalancer.Ingress[0].IP = "192.0.2.1@office", "192.0.2.1"
	})
	stop := hosts[0].keep(t, "a", filepath.Join(t.TempDir(), "a"), fake.NewClientset(node("a"), own))
	poll.Until(t, time.Minute, "it says so", func() bool {
		err := hosts[0].keeper.Healthy()
		return err != nil && strings.Contains(err.Error(), "192.0.2.1 is an address of this machine itself")
	})
	stop()
	all, err := hosts[0].net.AddrList(hosts[0].link, netlink.FAMILY_V4)
	if err != nil || len(all) != 1 || all[0].ValidLft != math.MaxUint32 {
		t.Errorf("%v, %v", all, err)
	}
}

// A connection that is open when its address moves goes on, and also when noded restarts then. New ones go where the
// address is.
func TestOpenConnectionsOutliveAMove(t *testing.T) { inBoth(t, openConnectionsOutliveAMove) }

func openConnectionsOutliveAMove(t *testing.T, web string) {
	hosts := segment(t, 3)
	client := hosts[2]
	api := fake.NewClientset(node("a"), node("b"), balancer("web", dual))
	dir := t.TempDir()
	stops := map[string]func(){}
	names := []string{"a", "b"}
	for i, name := range names {
		// As with IPVS, Services answer on every node, and whoever has the address says so to the segment.
		hosts[i].inside(t, func() error {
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
		stops[name] = hosts[i].keep(t, name, filepath.Join(dir, name), api)
	}
	dial := func() (c net.Conn) {
		t.Helper()
		client.inside(t, func() (err error) {
			c, err = net.DialTimeout("tcp", net.JoinHostPort(web, "80"), 10*time.Second)
			return err
		})
		t.Cleanup(func() { c.Close() })
		return c
	}
	says := func(c net.Conn) string {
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
	first, _ := choose(claim{addr: netip.MustParseAddr(web)}, []machine{{name: "a", alive: true}, {name: "b", alive: true}})
	second := map[string]string{"a": "b", "b": "a"}[first]
	// These hosts have no Service rules, so connection tracking starts only with the hand-over table.
	poll.Until(t, time.Minute, "the first has it, and tracks connections", func() bool {
		var tracks bool
		of(first).inside(t, func() error { tracks = hasTable(handoverTable, web); return nil })
		return tracks && of(first).has(t, web) > 0 && of(second).has(t, web) == 0
	})
	open := dial()
	if got := says(open); got != first {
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
	poll.Until(t, time.Minute, "the other one has it alone, and is believed", func() bool {
		return of(second).has(t, web) > 0 && of(first).has(t, web) == 0 && client.believes(t, web) == of(second).link.Attrs().HardwareAddr.String()
	})
	if got := says(open); got != first {
		t.Errorf("%s answers on the open connection", got)
	}
	if got := says(dial()); got != second {
		t.Errorf("%s answers a new connection, want %s", got, second)
	}
	stops[second]()
	of(second).keep(t, second, filepath.Join(dir, second), api)
	poll.Until(t, time.Minute, "it knows the Services again", func() bool { return slices.Contains(of(second).keeper.Addresses(), netip.MustParseAddr(web)) })
	if got := says(open); got != first {
		t.Errorf("after a restart %s answers on the open connection", got)
	}
}

// hasTable reports whether the caller's network namespace has an nftables table in the family of addr.
func hasTable(name, addr string) bool {
	table, err := netrules.OpenTable(families[family(netip.MustParseAddr(addr))], name)
	if err != nil {
		return false
	}
	defer func() { _ = table.Close() }()
	exists, err := table.Exists()
	return exists && err == nil
}

// A host whose cable was out for a while had its addresses all along, and so had another one meanwhile. When the cable is
// back one of them gives way and the neighbours are told, though each still takes the other for silent.
func TestACableThatWasOut(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	inBoth(t, aCableThatWasOut)
}

func aCableThatWasOut(t *testing.T, web string) {
	hosts := segment(t, 3)
	client := hosts[2]
	api := fake.NewClientset(node("a"), node("b"), balancer("web", dual))
	first, _ := choose(claim{addr: netip.MustParseAddr(web)}, []machine{{name: "a", alive: true}, {name: "b", alive: true}})
	names := []string{"a", "b"}
	i := slices.Index(names, first)
	holder, other := hosts[i], hosts[1-i]
	var out atomic.Bool
	changed := map[*host]chan struct{}{}
	for i, name := range names {
		changed[hosts[i]] = make(chan struct{}, 1)
		hosts[i].change = func(c *Config) {
			c.Changed, c.Alive = changed[hosts[i]], func(n string) bool { return n == name || !out.Load() }
		}
		hosts[i].keep(t, name, filepath.Join(t.TempDir(), name), api)
	}
	poll.Until(t, time.Minute, "the first has it", func() bool { return holder.has(t, web) > 0 && other.has(t, web) == 0 })
	cable, err := netlink.LinkByName(fmt.Sprintf("port%d", i))
	must(t, err)
	client.mislead(t, web)
	believed := func(h *host) bool {
		return h.has(t, web) > 0 && client.believes(t, web) == h.link.Attrs().HardwareAddr.String()
	}
	must(t, netlink.LinkSetNoMaster(cable))
	out.Store(true)
	changed[holder] <- struct{}{}
	changed[other] <- struct{}{}
	poll.Until(t, time.Minute, "the other one has it too, and is believed", func() bool { return holder.has(t, web) > 0 && believed(other) })
	must(t, netlink.LinkSetMasterByIndex(cable, cable.Attrs().MasterIndex))
	poll.Until(t, time.Minute, "the first has it alone, and is believed", func() bool {
		other.inside(t, func() error { // as its pings do
			c, err := net.Dial("udp", fmt.Sprintf("192.0.2.%d:9", i+1))
			if err == nil {
				defer c.Close()
				_, err = c.Write(nil)
			}
			return err
		})
		return believed(holder) && other.has(t, web) == 0
	})
	must(t, netlink.LinkSetNoMaster(cable))
	poll.Until(t, time.Minute, "the other one stands in again", func() bool { return believed(other) })
}

// To a host whose cable was out all others are silent for some seconds more, and it would stand in for them.
func TestWhoseCableIsBackTakesNoAddressThatIsInUse(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	inBoth(t, func(t *testing.T, web string) {
		hosts := segment(t, 2)
		api := fake.NewClientset(node("a"), node("b"), balancer("web", dual))
		first, _ := choose(claim{addr: netip.MustParseAddr(web)}, []machine{{name: "a", alive: true}, {name: "b", alive: true}})
		second := map[string]string{"a": "b", "b": "a"}[first]
		stop := hosts[0].keep(t, first, filepath.Join(t.TempDir(), first), api)
		poll.Until(t, time.Minute, "the first has it", func() bool { return hosts[0].has(t, web) > 0 })
		events := record.NewFakeRecorder(100)
		hosts[1].change = func(c *Config) { c.Alive, c.Events = func(n string) bool { return n == second }, events }
		cable, err := netlink.LinkByName("port1")
		must(t, err)
		must(t, netlink.LinkSetDown(cable))
		hosts[1].keep(t, second, filepath.Join(t.TempDir(), second), api)
		quiet := func() {
			t.Helper()
			for end := time.After(believed + 2*askEvery); ; {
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
		quiet()
		must(t, netlink.LinkSetUp(cable))
		quiet()
		stop()
		hosts[0].inside(t, func() error { _, err := announce.Remove(hosts[0].link, netip.MustParseAddr(web)); return err })
		poll.Until(t, time.Minute, "it stands in when nobody answers", func() bool { return hosts[1].has(t, web) > 0 })
	})
}

// A host that hears nobody may be cut off: when it is back it may have answered for every address for a while, whosever
// that was. So all neighbours are told again.
func TestWhoWasCutOffMayHaveHadEveryAddress(t *testing.T) {
	hosts := segment(t, 2)
	holder, client := hosts[0], hosts[1]
	machines := []machine{{name: "a", alive: true}, {name: "b", alive: true}, {name: "c", alive: true}}
	var order []string // who has the address, who would be next, who never comes to it
	for len(machines) > 0 {
		name, _ := choose(claim{addr: netip.MustParseAddr(web)}, machines)
		order = append(order, name)
		machines = slices.DeleteFunc(machines, func(m machine) bool { return m.name == name })
	}
	out := true
	k := holder.stepped(t, order[0], func(n string) bool { return n != order[2] || !out }, balancer("web", nil), order...)
	k.pass(t, renewal) // it has told all that it had to
	client.mislead(t, web)
	out = false
	k.pass(t, renewal)
	poll.Until(t, time.Minute, "it is believed again", func() bool { return client.believes(t, web) == holder.link.Attrs().HardwareAddr.String() })
}

// The one that asks for an address may have stood in for this node, and the one that claims it may be mistaken.
func TestTheNeighboursAreToldAgainAfterARival(t *testing.T) {
	inBoth(t, func(t *testing.T, web string) {
		hosts := segment(t, 2)
		k := hosts[0].stepped(t, "a", nil, balancer("web", dual), "a")
		k.pass(t, renewal)
		for asks, within := range map[bool]time.Duration{true: overlap, false: 2 * insist} {
			hosts[1].mislead(t, web)
			k.heard(announce.Word{Addr: netip.MustParseAddr(web), Asks: asks}, k.now)
			k.pass(t, within)
			poll.Until(t, time.Minute, "it is believed", func() bool { return hosts[1].believes(t, web) == hosts[0].link.Attrs().HardwareAddr.String() })
		}
	})
}

// A host without a link hears nobody, and would take every address, to answer for all of them when the link is back.
func TestWithoutALinkNothingIsTaken(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	hosts := segment(t, 1)
	cable, err := netlink.LinkByName("port0")
	if err != nil {
		t.Fatal(err)
	}
	if err := netlink.LinkSetDown(cable); err != nil {
		t.Fatal(err)
	}
	poll.Until(t, time.Minute, "the kernel has noticed", func() bool {
		l, err := hosts[0].net.LinkByName("eth0")
		return err == nil && l.Attrs().RawFlags&unix.IFF_RUNNING == 0
	})
	hosts[0].keep(t, "a", filepath.Join(t.TempDir(), "a"), fake.NewClientset(node("a"), balancer("web", nil)))
	poll.Until(t, time.Minute, "it says so", func() bool {
		err := hosts[0].keeper.Healthy()
		return err != nil && strings.Contains(err.Error(), "has no link")
	})
	if hosts[0].has(t, web) > 0 {
		t.Error("it has the address all the same")
	}
	if err := netlink.LinkSetUp(cable); err != nil {
		t.Fatal(err)
	}
	poll.Until(t, time.Minute, "it has the address", func() bool { return hosts[0].has(t, web) > 0 })
}

// Who replaces a Service whole drops the mark of its address. The control plane puts it back, when it can.
func TestAServiceThatWasReplacedKeepsItsAddress(t *testing.T) {
	h := segment(t, 1)[0]
	k := h.stepped(t, "a", nil, balancer("web", nil), "a")
	k.pass(t, renewal)
	bare := balancer("web", func(s *corev1.Service) { s.Annotations = nil })
	must(t, k.cfg.Services.Informer().GetStore().Update(bare))
	if k.pass(t, unmarked/2); h.has(t, web) == 0 {
		t.Fatal("nobody has its address")
	}
	must(t, k.cfg.Services.Informer().GetStore().Delete(bare))
	if k.pass(t, 2*overlap); h.has(t, web) > 0 {
		t.Error("the address has not gone with the Service")
	}
}

// Two clusters may have one pool. They shall not flood the segment by contradicting each other (RFC 5227 section 2.4).
func TestAnAddressIsDefendedNowAndThen(t *testing.T) {
	k := New(Config{Cluster: Cluster{Logger: slog.New(slog.DiscardHandler)}})
	a, now, defences := netip.MustParseAddr(web), time.Now(), 0
	h := &holding{told: tellTimes}
	k.held[a] = h
	for end := now.Add(time.Minute); now.Before(end); now = now.Add(tellEvery) {
		k.contested(announce.Word{Addr: a, From: net.HardwareAddr{2, 0, 0, 0, 0, 9}}, now)
		if h.told < tellTimes && !now.Before(h.tell) {
			h.told++
			defences++
		}
	}
	if defences < 5 || defences > 7 {
		t.Errorf("%d defences in a minute, want one in ten seconds", defences)
	}
}

func TestTheNeighboursAreToldTheEthernetAddressOfNow(t *testing.T) {
	inBoth(t, func(t *testing.T, web string) {
		hosts, next := segment(t, 2), net.HardwareAddr{2, 0, 0, 0, 0, 7}
		k := hosts[0].stepped(t, "a", nil, balancer("web", dual), "a")
		k.pass(t, tellEvery)
		must(t, hosts[0].net.LinkSetHardwareAddr(hosts[0].link, next))
		hosts[1].mislead(t, web)
		k.pass(t, renewal)
		poll.Until(t, time.Minute, "it is believed", func() bool { return hosts[1].believes(t, web) == next.String() })
	})
}

// systemd continues a stopped process to have it end.
func TestWhoHungPutsNothingBackWhenItEnds(t *testing.T) {
	h := segment(t, 1)[0]
	k := h.stepped(t, "a", nil, balancer("web", nil), "a")
	k.pass(t, renewal)
	h.inside(t, func() error {
		_, err := announce.Remove(h.link, netip.MustParseAddr(web)) // as the kernel does
		k.leave(k.now.Add(Lifetime))
		return err
	})
	if h.has(t, web) > 0 {
		t.Error("it has the address again")
	}
}

// cordon has node a give its addresses to b.
func (s *stepped) cordon(t *testing.T) {
	a := node("a")
	a.Spec.Unschedulable = true
	must(t, s.cfg.Nodes.Informer().GetStore().Replace([]any{a, node("b")}, ""))
}

func TestAnAddressWhoseMarkIsBackMovesAtOnce(t *testing.T) {
	h := segment(t, 1)[0]
	k := h.stepped(t, "a", nil, balancer("web", nil), "a")
	k.pass(t, renewal)
	must(t, k.cfg.Services.Informer().GetStore().Update(balancer("web", func(s *corev1.Service) { s.Annotations = nil })))
	k.pass(t, overlap)
	k.cordon(t)
	must(t, k.cfg.Services.Informer().GetStore().Update(balancer("web", nil)))
	if k.pass(t, 2*overlap); h.has(t, web) > 0 {
		t.Error("two nodes have it")
	}
}

func TestWhoGaveWayLongAgoStandsInWithoutTheControlPlane(t *testing.T) {
	h, heard, dead := segment(t, 1)[0], false, ""
	k := h.stepped(t, "a", func(n string) bool { return n != dead }, balancer("web", nil), "a")
	k.cfg.Heard = func() bool { return heard }
	k.pass(t, renewal)
	k.heard(announce.Word{Addr: netip.MustParseAddr(web)}, k.now)
	if k.pass(t, renewal); h.has(t, web) > 0 {
		t.Fatal("it has not given way")
	}
	heard = true
	k.cordon(t)
	k.pass(t, renewal)
	heard, dead = false, "b"
	k.pass(t, believed) // it asks first
	if k.pass(t, renewal); h.has(t, web) == 0 {
		t.Error("nobody has the address")
	}
}
