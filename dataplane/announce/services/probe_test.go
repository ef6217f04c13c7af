package services

import (
	"net/netip"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"k8s.io/client-go/kubernetes/fake"

	"github.com/tripod-cluster/tripod/api/pool"
	"github.com/tripod-cluster/tripod/dataplane/announce"
	"github.com/tripod-cluster/tripod/dataplane/nettest"
	"github.com/tripod-cluster/tripod/internal/host/statefile"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

func TestL2_SkipsAddressUsedByAnotherMachine(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	hosts := newL2Network(t, 2)
	h, other := hosts[0], hosts[1]
	other.runShellScript(t, "ip address add "+web+"/32 dev eth0; ip address add "+web6+"/128 dev eth0 nodad")
	api := fake.NewClientset(reportingNode("a"), loadBalancer("web", makeDualStack))
	h.startWithReporter(t, "a", api)
	mac := other.link.Attrs().HardwareAddr.String()
	awaitReport(t, api, "a", "both conflicts", func(r *pool.NodeReport) bool { return len(r.Conflicts) == 2 })
	for _, addr := range []string{web, web6} {
		poll.Until(t, time.Minute, "the status names the machine", func() bool { return h.reportsProblem(mac + " uses " + addr) })
		if got := h.addressLifetime(t, addr); got > 0 {
			t.Errorf("%s: got lifetime %v, want the address left alone", addr, got)
		}
	}
	other.runShellScript(t, "ip address del "+web+"/32 dev eth0")
	poll.Until(t, time.Minute, "the node takes the address that is free now", func() bool { return h.addressLifetime(t, web) > 0 })
	awaitReport(t, api, "a", "one conflict", func(r *pool.NodeReport) bool { return len(r.Conflicts) == 1 })
}

func TestL2_ReportsMachineThatBeginsToUseAnAddress(t *testing.T) {
	hosts := newL2Network(t, 2)
	k := hosts[0].manualAnnouncer(t, "a", nil, loadBalancer("web", nil), "a")
	k.advance(t, renewInterval)
	hosts[1].runShellScript(t, "ip address add "+web+"/32 dev eth0")
	poll.Until(t, time.Minute, "the status names the machine", func() bool {
		k.advance(t, conflictCheckInterval)
		for len(k.receivedAdvertisements) > 0 {
			k.onAdvertisement(<-k.receivedAdvertisements, k.now)
		}
		return k.Healthy() != nil
	})
}

func TestL2_FailoverDoesNotWaitForProbe(t *testing.T) {
	h := newL2Network(t, 1)[0]
	first, second := nodesByOwnerPreference(web)
	dead := false
	k := h.manualAnnouncer(t, second, func(n string) bool { return n != first || !dead }, loadBalancer("web", nil), "a", "b", "c")
	c := node("c")
	c.Spec.Unschedulable = true
	must(t, k.cfg.Nodes.Informer().GetStore().Update(c))
	k.advance(t, renewInterval)
	dead = true
	if k.advance(t, 0); h.addressLifetime(t, web) == 0 {
		t.Error("got no address after the first decision, want it taken at once")
	}
}

func TestL2_AnnouncesAndRenewsWhileTheDiskHangs(t *testing.T) {
	h := newL2Network(t, 1)[0]
	k := h.manualAnnouncer(t, "a", nil, loadBalancer("web", makeDualStack), "a")
	var hung atomic.Bool
	k.state.Write = func(file string, state map[netip.Addr]string) error {
		<-t.Context().Done()
		hung.Store(true)
		return statefile.Write(file, state)
	}
	k.advance(t, 2*Lifetime)
	if h.addressLifetime(t, web) == 0 || h.addressLifetime(t, web6) == 0 || hung.Load() {
		t.Errorf("got lifetimes %v and %v, want both addresses before the disk answers", h.addressLifetime(t, web), h.addressLifetime(t, web6))
	}
}

// After a long partition, the failover node sees the old owner as NotReady and no longer probes, while the old owner
// cannot reach the API server yet.
func TestL2_OneHolderAfterLongPartition(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	hosts := newL2Network(t, 2)
	var isolated atomic.Bool
	changed := make(chan struct{}, 1)
	hosts[0].configure = func(c *Config) { c.Isolated, c.Changed = isolated.Load, changed }
	hosts[0].startAnnouncer(t, "a", filepath.Join(t.TempDir(), "a"), fake.NewClientset(node("a"), loadBalancer("web", nil)))
	poll.Until(t, time.Minute, "the node has the address", func() bool { return hosts[0].addressLifetime(t, web) > 0 })
	hosts[0].apiUnreachable.Store(true)
	isolated.Store(true)
	changed <- struct{}{}
	hosts[1].inNetns(t, func() error { return announce.Put(hosts[1].link, netip.MustParseAddr(web), time.Minute) })
	poll.Until(t, time.Minute, "the node yields while the failover node keeps the address", func() bool { return hosts[0].addressLifetime(t, web) == 0 && hosts[1].addressLifetime(t, web) > 0 })
}

// The address is on a second network, where the nodes do not ping each other, and the cluster network of one node fails.
func TestL2_OneHolderWhileClusterNetworkIsPartitioned(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	hosts := newL2Network(t, 2)
	first, second := nodesByOwnerPreference(web)
	a, b, c := reportingNode("a"), reportingNode("b"), reportingNode("c")
	a.Status.Addresses[0].Address, b.Status.Addresses[0].Address, c.Spec.Unschedulable = "10.0.0.1", "10.0.0.2", true
	a.Status.Addresses, b.Status.Addresses = a.Status.Addresses[:1], b.Status.Addresses[:1]
	api := fake.NewClientset(a, b, c, loadBalancer("web", nil))
	var cut atomic.Bool
	changed := []chan struct{}{make(chan struct{}, 1), make(chan struct{}, 1)}
	hosts[0].configure = func(c *Config) { c.Changed, c.Isolated = changed[0], cut.Load }
	hosts[1].configure = func(c *Config) {
		c.Changed, c.Alive = changed[1], func(n string) bool { return n != first || !cut.Load() }
	}
	hosts[0].startWithReporter(t, first, api)
	hosts[1].startWithReporter(t, second, api)
	for holder := range 3 {
		holder %= 2
		cut.Store(holder == 1)
		changed[0] <- struct{}{}
		changed[1] <- struct{}{}
		poll.Until(t, time.Minute, "one node has the address", func() bool {
			return hosts[holder].addressLifetime(t, web) > 0 && hosts[1-holder].addressLifetime(t, web) == 0
		})
	}
}

func TestL2_OwnSecondNICIsNoConflict(t *testing.T) {
	h := newL2Network(t, 1)[0]
	h.runShellScript(t, "ip link add eth1 address 02:00:00:00:00:09 type veth peer name port1")
	k := h.manualAnnouncer(t, "a", nil, loadBalancer("web", nil), "a")
	k.cfg.Heard = func() bool { return false }
	k.advance(t, renewInterval)
	h.inNetns(t, func() error {
		for range 3 {
			k.onAdvertisement(announce.Advertisement{Addr: netip.MustParseAddr(web), From: []byte{2, 0, 0, 0, 0, 9}}, k.now)
		}
		return nil
	})
	if k.advance(t, renewInterval); h.addressLifetime(t, web) == 0 || k.Healthy() != nil {
		t.Errorf("got lifetime %v and problem %v, want the address held", h.addressLifetime(t, web), k.Healthy())
	}
}

func TestL2_StrayClaimsWithoutControlPlane(t *testing.T) {
	h := newL2Network(t, 1)[0]
	k := h.manualAnnouncer(t, "a", nil, loadBalancer("web", nil), "a")
	k.cfg.Heard = func() bool { return false }
	k.advance(t, renewInterval)
	for i, want := range []bool{true, false} {
		k.onAdvertisement(announce.Advertisement{Addr: netip.MustParseAddr(web), From: []byte{2, 0, 0, 0, 0, 9}}, k.now)
		k.advance(t, renewInterval)
		if got := h.addressLifetime(t, web) > 0; got != want {
			t.Fatalf("after claim %d: got held %v, want %v", i+1, got, want)
		}
	}
	poll.Until(t, time.Minute, "the node takes back the address that nobody uses", func() bool {
		k.advance(t, renewInterval)
		return h.addressLifetime(t, web) > 0
	})
}
