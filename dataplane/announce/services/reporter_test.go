package services

import (
	"context"
	"fmt"
	"net/netip"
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
	"k8s.io/client-go/kubernetes/fake"

	"github.com/tripod-cluster/tripod/api/pool"
	"github.com/tripod-cluster/tripod/dataplane/announce"
	"github.com/tripod-cluster/tripod/dataplane/nettest"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

// reportingNode is a node whose noded publishes a report.
func reportingNode(name string) *corev1.Node {
	n := node(name)
	n.Status.DeclaredFeatures = []string{pool.NodeReportFeature}
	return n
}

// startWithReporter runs an L2Announcer and its Reporter on the host until the test ends.
func (h *host) startWithReporter(t *testing.T, name string, api *fake.Clientset) {
	h.startAnnouncer(t, name, filepath.Join(t.TempDir(), name), api)
	r := NewReporter(ReporterConfig{Keeper: h.announcer, Nodes: api.CoreV1().Nodes(), Ignore: []netip.Prefix{netip.MustParsePrefix("10.244.0.0/16")}})
	var running sync.WaitGroup
	for _, part := range []func(context.Context) error{r.Run, func(ctx context.Context) error { r.Watch(ctx); return nil }} {
		running.Go(func() {
			if err := h.runInNetns(func() error { return part(t.Context()) }); err != nil {
				t.Error(err)
			}
		})
	}
	t.Cleanup(running.Wait)
}

// awaitReport waits for a report of a node that meets a condition.
func awaitReport(t *testing.T, api *fake.Clientset, name, what string, ok func(*pool.NodeReport) bool) (r *pool.NodeReport) {
	t.Helper()
	poll.Until(t, time.Minute, "node "+name+" reports "+what, func() bool {
		n, err := api.CoreV1().Nodes().Get(t.Context(), name, metav1.GetOptions{})
		must(t, err)
		r = pool.ReadNodeReport(n.Annotations[pool.NodeReportKey], n.Status.DeclaredFeatures, "")
		return r != nil && ok(r)
	})
	return r
}

// nodesByOwnerPreference returns the names of nodes a and b, starting with the one that owns addr when both can serve it.
func nodesByOwnerPreference(addr string) (first, second string) {
	if name, _ := chooseOwner(serviceAddress{addr: netip.MustParseAddr(addr)}, []nodeInfo{{name: "a", alive: true}, {name: "b", alive: true}}); name == "a" {
		return "a", "b"
	}
	return "b", "a"
}

// setLinkConnected connects or disconnects a host of newL2Network.
func setLinkConnected(t *testing.T, index int, plugged bool) {
	t.Helper()
	cable, err := netlink.LinkByName(fmt.Sprintf("port%d", index))
	must(t, err)
	if plugged {
		must(t, netlink.LinkSetUp(cable))
	} else {
		must(t, netlink.LinkSetDown(cable))
	}
}

func (h *host) reportsProblem(want string) bool {
	err := h.announcer.Healthy()
	return err != nil && strings.Contains(err.Error(), want)
}

// The fake API server and the always-alive nodes simulate a cluster network that stays up.
func TestL2_FailsOverWhenOnlyTheAddressLinkFails(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	hosts := newL2Network(t, 2)
	first, second := nodesByOwnerPreference(web)
	api := fake.NewClientset(reportingNode("a"), reportingNode("b"), loadBalancer("web", nil))
	hosts[0].startWithReporter(t, first, api)
	hosts[1].startWithReporter(t, second, api)
	only := func(i int) func() bool {
		return func() bool { return hosts[i].addressLifetime(t, web) > 0 && hosts[1-i].addressLifetime(t, web) == 0 }
	}
	poll.Until(t, time.Minute, "the first choice has the address", only(0))
	setLinkConnected(t, 0, false)
	poll.Until(t, time.Minute, "the node with a link has the address", only(1))
	setLinkConnected(t, 0, true)
	poll.Until(t, time.Minute, "the address is back", only(0))
}

func TestL2_ReportsLostLinkOfHeldAddress(t *testing.T) {
	h := newL2Network(t, 1)[0]
	k := h.manualAnnouncer(t, "a", nil, loadBalancer("web", nil), "a")
	k.advance(t, renewInterval)
	for _, plugged := range []bool{false, true} {
		setLinkConnected(t, 0, plugged)
		poll.Until(t, time.Minute, "the kernel has noticed", func() bool {
			l, err := h.net.LinkByName("eth0")
			return err == nil && announce.Running(l) == plugged
		})
		k.advance(t, renewInterval)
		k.advance(t, renewInterval)
		if err := k.Healthy(); (err == nil) != plugged || h.addressLifetime(t, web) == 0 {
			t.Errorf("cable plugged %v: got problem %v and lifetime %v; want the address kept, and a problem only without a link", plugged, err, h.addressLifetime(t, web))
		}
	}
}

func TestL2_NoFailbackUntilRebootedNodeIsServing(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	hosts := newL2Network(t, 2)
	first, second := nodesByOwnerPreference(web)
	api := fake.NewClientset(reportingNode("a"), reportingNode("b"), loadBalancer("web", nil))
	var serves atomic.Bool
	hosts[0].configure = func(c *Config) { c.Serves = serves.Load }
	hosts[0].startWithReporter(t, first, api)
	hosts[1].startWithReporter(t, second, api)
	poll.Until(t, time.Minute, "only the serving node has the address", func() bool { return hosts[1].addressLifetime(t, web) > 0 && hosts[0].addressLifetime(t, web) == 0 })
	serves.Store(true)
	poll.Until(t, time.Minute, "only the first choice has the address", func() bool { return hosts[0].addressLifetime(t, web) > 0 && hosts[1].addressLifetime(t, web) == 0 })
}

func TestL2_SingleNodeAcquiresNoAddressUntilServing(t *testing.T) {
	h := newL2Network(t, 1)[0]
	k := h.manualAnnouncer(t, "a", nil, loadBalancer("web", nil), "a")
	for _, serves := range []bool{false, true} {
		k.cfg.Serves = func() bool { return serves }
		k.advance(t, renewInterval)
		if got := h.addressLifetime(t, web) > 0; got != serves {
			t.Errorf("serving %v: has the address: got %v, want %[1]v", serves, got)
		}
	}
}

func TestReporter_ListsOnlyTheHostsOwnAddresses(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	h := newL2Network(t, 1)[0]
	h.runShellScript(t, "ip link add kube-ipvs0 type bridge; ip address add 192.0.2.101/32 dev kube-ipvs0; ip link add pods type bridge; ip address add 10.244.1.1/24 dev pods")
	api := fake.NewClientset(reportingNode("a"), loadBalancer("web", makeDualStack))
	h.startWithReporter(t, "a", api)
	poll.Until(t, time.Minute, "the node has the Service's addresses", func() bool { return h.addressLifetime(t, web) > 0 && h.addressLifetime(t, web6) > 0 })
	h.runShellScript(t, "ip link add eth1 type veth peer name far; ip address add 198.51.100.13/24 dev eth1")
	r := awaitReport(t, api, "a", "the new address", func(r *pool.NodeReport) bool {
		return slices.Contains(r.Addresses, netip.MustParseAddr("198.51.100.13"))
	})
	got := fmt.Sprint(r.Addresses, r.Networks, r.Down)
	if want := "[192.0.2.1 198.51.100.13 2001:db8::1] [192.0.2.0/24 2001:db8::/64] [198.51.100.0/24]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// A node that has not received the reports chooses without them. No address may end up on two nodes, or on none that could serve it.
func TestChoose_AgreesWithNodesThatIgnoreReports(t *testing.T) {
	network := []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}
	old, mixed := aliveNodes(5), aliveNodes(5)
	mixed[0].report = &pool.NodeReport{Serving: true, Networks: []netip.Prefix{netip.MustParsePrefix("192.0.0.0/8")}, Down: network}
	mixed[1].report = &pool.NodeReport{Networks: network}
	mixed[2].report = &pool.NodeReport{Serving: true, Networks: network}
	mixed[2].draining, old[2].draining = true, true
	for i := range 100 {
		c := serviceAddress{addr: address(i)}
		want, _ := chooseOwner(c, old)
		if want == "n0" || want == "n1" {
			want = "n2"
		}
		if got, _ := chooseOwner(c, mixed); got != want {
			t.Errorf("%s: got %s, want %s", c.addr, got, want)
		}
	}
}
