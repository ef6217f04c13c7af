package services

import (
	"context"
	"errors"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	apiruntime "k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	dynamicfake "k8s.io/client-go/dynamic/fake"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes/fake"
	"k8s.io/client-go/tools/record"

	"github.com/tripod-cluster/tripod/dataplane/nettest"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

const (
	birdChannelConfig  = "ipv4 { import all; export all; }; ipv6 { import all; export all; };"
	basicPeerSpec      = "address: 192.0.2.3, peerASN: 64500, localASN: 64512, holdTimeSeconds: "
	basicBIRDNeighbour = "local as 64500; neighbor 192.0.2.%d as 64512; "
)

func TestSpeaker_ECMP(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	for name, x := range map[string]struct{ peer, neighbour, shows string }{
		"eBGP over IPv4": {"address: 192.0.2.3, peerASN: 4200000000, localASN: 4200000001, passwordKey: top",
			`local as 4200000000; neighbor 192.0.2.%d as 4200000001; password "sesame";`, "as_path: 4200000001\n"},
		"iBGP over IPv6": {`address: "2001:db8::3", peerASN: 64512, localASN: 64512, passwordKey: top`,
			`local as 64512; neighbor 2001:db8::%d as 64512; password "sesame";`, "local_pref: 150"},
		"two-byte ASNs and TTL security": {"address: 192.0.2.3, peerASN: 64500, localASN: 64512, multihop: true",
			basicBIRDNeighbour + "enable as4 off; ttl security on;", "as_path: 64512\n"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newBGPFixture(t, x.peer+", holdTimeSeconds: 90", x.neighbour+birdChannelConfig)
			a, _ := r.startSpeaker("a", true)
			r.startSpeaker("b", true)
			r.awaitRoutes("ab")
			r.awaitEvent(" announces " + bgpServiceIPv4)
			for _, addr := range []string{bgpServiceIPv4, bgpServiceIPv6} {
				r.bird.Shows(t, "show route all for "+addr, x.shows, "(64512,100)", "(4200000000, 1, 2)")
				for _, network := range []string{"tcp", "udp"} {
					if _, err := r.requestFromRouter(network, addr, "22"); !errors.Is(err, unix.ECONNREFUSED) {
						t.Errorf("unused port of %s over %s: got %v, want ECONNREFUSED", addr, network, err)
					}
				}
			}
			r.patchService(`{"spec":{"sessionAffinity":"ClientIP"}}`)
			poll.Until(t, time.Minute, "each address has a single next hop", func() bool { return len(r.nextHops(bgpServiceIPv4)) == 1 && len(r.nextHops(bgpServiceIPv6)) == 1 })
			r.bird.Shows(t, "show route for "+bgpServiceIPv4, "[a ", "[b ")
			r.patchService(`{"spec":{"sessionAffinity":"None"}}`)
			r.awaitRoutes("ab")

			_, err := r.api.CoreV1().Nodes().Patch(t.Context(), "b", types.MergePatchType, []byte(`{"spec":{"unschedulable":true}}`), metav1.PatchOptions{})
			must(t, err)
			r.awaitRoutes("a")
			if s := a.Sessions(); a.Healthy() != nil || len(s) != 1 || !s[0].Established || s[0].Routes != 2 || s[0].Drops != 0 {
				t.Errorf("got %+v, %v; want one healthy session with 2 routes and no drops", s, a.Healthy())
			}
			must(t, r.dynamicClient.Resource(a.routers.resource).Delete(t.Context(), "top", metav1.DeleteOptions{}))
			r.bird.Shows(t, "show protocols a", "Peer de-configured")
			r.awaitRoutes("")
		})
	}
}

// Routes survive a restart of noded, even without a control plane. They are withdrawn when the host shuts down.
func TestSpeaker_GracefulRestartAndShutdown(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	r := newBGPFixture(t, basicPeerSpec+"90, passwordKey: top", basicBIRDNeighbour+`password "sesame";`+birdChannelConfig)
	_, stop := r.startSpeaker("a", true)
	r.awaitRoutes("a")
	changes := make(chan netlink.RouteUpdate, 100)
	must(t, netlink.RouteSubscribeAt(r.router.ns, changes, t.Context().Done()))
	stop()
	const restartActive = "graceful restart active"
	r.bird.Shows(t, "show protocols all a", restartActive)
	r.awaitRoutes("a")
	_, stop = r.startSpeaker("a", false)
	poll.Until(t, time.Minute, "the graceful restart completes", func() bool {
		output := r.bird.Ask("show protocols all a")
		return strings.Contains(output, "Established") && !strings.Contains(output, restartActive)
	})
	r.awaitRoutes("a")
	for len(changes) > 0 {
		if c := <-changes; c.Type == unix.RTM_DELROUTE {
			t.Errorf("the router lost %v", c.Route)
		}
	}

	r.hostShuttingDown.Store(true)
	stop()
	r.bird.Shows(t, "show protocols a", "Peer de-configured")
	r.awaitRoutes("")
	r.nodes["a"].inNetns(t, func() error { return removeTables(rejectTable) }) // as after a reboot
	s, stop := r.startSpeaker("a", false)
	if stop(); len(s.Sessions()) > 0 {
		t.Error("got a session on a host without Service rules, want none")
	}
}

func TestSpeaker_HoldTimerExpires(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	r := newBGPFixture(t, basicPeerSpec+"3", basicBIRDNeighbour+birdChannelConfig)
	r.startSpeaker("a", true)
	r.startSpeaker("b", true)
	r.awaitRoutes("ab")
	cable, err := netlink.LinkByName("port0")
	must(t, err)
	must(t, netlink.LinkSetNoMaster(cable))
	cut := time.Now()
	poll.Until(t, time.Minute, "the routes through node a are gone", func() bool { return r.nextHops(bgpServiceIPv4) == "b" })
	t.Logf("gone %v after the cut", time.Since(cut).Round(10*time.Millisecond))
	r.bird.Shows(t, "show protocols a", "Hold timer expired")
	r.awaitEvent("SessionDown node a: the hold timer expired")
	must(t, netlink.LinkSetMasterByIndex(cable, cable.Attrs().MasterIndex))
	r.awaitRoutes("ab")
}

func TestSpeaker_ReportsRouterMismatch(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	for want, neighbour := range map[string]string{
		"expected 64500, received 64501":  "local as 64501; neighbor 192.0.2.%d as 64512;" + birdChannelConfig,
		"bad peer as":                     "local as 64500; neighbor 192.0.2.%d as 64513;" + birdChannelConfig,
		"one IP family are not announced": basicBIRDNeighbour + "ipv4 { import all; export none; };",
	} {
		t.Run(want, func(t *testing.T) {
			r := newBGPFixture(t, basicPeerSpec+"90", neighbour)
			s, _ := r.startSpeaker("a", true)
			r.awaitEvent(want)
			if s.Healthy() == nil {
				t.Error("Healthy = nil, want an error")
			}
		})
	}
}

func TestSpeaker_WatchesOnlyBGPPeersWhenNoRouter(t *testing.T) {
	custom := dynamicfake.NewSimpleDynamicClient(apiruntime.NewScheme(),
		parseUnstructured(t, "{apiVersion: network.tripod.dev/v1, kind: BGPPeer, metadata: {name: top}, spec: {passwordKey: top, nodeSelector: {matchLabels: {rack: two}}}}"))
	c := cluster(informers.NewSharedInformerFactory(fake.NewClientset(), 0), "a")
	must(t, c.Nodes.Informer().GetStore().Add(node("a")))
	s := NewSpeaker(SpeakerConfig{Cluster: c, Client: custom})
	poll.Until(t, time.Minute, "the BGPPeer cache has synced", func() bool { _, known, _ := s.snapshot(t.Context()); return known })
	if requeueAfter, err := s.reconcile(t.Context(), time.Now()); requeueAfter != 0 || err != nil {
		t.Errorf("reconcile = %v, %v; want no requeue and no error", requeueAfter, err)
	}
	for _, a := range custom.Actions() {
		if a.GetResource() != s.routers.resource {
			t.Error(a)
		}
	}
}

// newOfflineSpeaker returns a Speaker on node a whose router never responds, and a function that drains its events. The
// Speaker does not run; the test calls reconcile.
func newOfflineSpeaker(t *testing.T, peer string) (s *Speaker, events func() string) {
	const header = "{apiVersion: network.tripod.dev/v1, kind: "
	c, recorder := cluster(informers.NewSharedInformerFactory(fake.NewClientset(), 0), "a"), record.NewFakeRecorder(100)
	c.Events = recorder
	must(t, c.Nodes.Informer().GetStore().Add(node("a")))
	s = NewSpeaker(SpeakerConfig{Cluster: c, Serves: func() bool { return true }, HostStops: func() bool { return false }, StateFile: filepath.Join(t.TempDir(), "a"),
		Dial: func(_ *net.Dialer, ctx context.Context, _, _ string) (net.Conn, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		},
		Client: dynamicfake.NewSimpleDynamicClient(apiruntime.NewScheme(),
			parseUnstructured(t, header+"BGPPeer, metadata: {name: top}, spec: {"+peer+"}}"),
			parseUnstructured(t, header+"AddressPool, metadata: {name: rack}, spec: {addresses: [198.51.100.1], announce: [BGP]}}"),
			parseUnstructured(t, "{apiVersion: v1, kind: Secret, metadata: {namespace: kube-system, name: another}}"))})
	t.Cleanup(func() { s.closeSessions(); s.rejectRuleTables.close() })
	poll.Until(t, time.Minute, "the caches have synced", func() bool { _, known, _ := s.snapshot(t.Context()); return known })
	return s, func() (all string) {
		for len(recorder.Events) > 0 {
			all += <-recorder.Events + "\n"
		}
		return all
	}
}

func TestSpeaker_MissingSecretReportedOnce(t *testing.T) {
	s, events := newOfflineSpeaker(t, basicPeerSpec+"90, passwordKey: top")
	for range 2 {
		if _, err := s.reconcile(t.Context(), time.Now()); err == nil {
			t.Error("reconcile succeeded, want an error")
		}
	}
	if got := events(); got != "Warning NoPassword node a: BGPPeer top has no password: put it at key top of Secret kube-system/bgp-passwords\n" {
		t.Errorf("got events %q, want one NoPassword warning", got)
	}
}

func TestSpeaker_WithdrawsAfterAnnotationGrace(t *testing.T) {
	h, start := newL2Network(t, 1)[0], time.Now()
	s, events := newOfflineSpeaker(t, basicPeerSpec+"90")
	for i, step := range []struct {
		at, requeueAfter time.Duration
		annotated        bool
		routes           int
	}{
		{0, resyncInterval, true, 2},
		{0, missingAnnotationGrace, false, 2},
		{time.Second, resyncInterval, true, 2},
		{missingAnnotationGrace, missingAnnotationGrace, false, 2}, // The grace period restarts.
		{2*missingAnnotationGrace - time.Second, time.Second, false, 2},
		{2 * missingAnnotationGrace, resyncInterval, false, 0},
		{3 * missingAnnotationGrace, resyncInterval, false, 0},
	} {
		svc := loadBalancer("web", withBGPAddresses)
		if !step.annotated {
			svc.Annotations = nil
		}
		must(t, s.cfg.Services.Informer().GetStore().Update(svc))
		h.inNetns(t, func() error {
			requeueAfter, err := s.reconcile(t.Context(), start.Add(step.at))
			if routes := s.advertised["top"].Routes; requeueAfter != step.requeueAfter || len(routes) != step.routes {
				t.Errorf("step %d: got routes %v and requeue after %v, want %d routes and %v", i, routes, requeueAfter, step.routes, step.requeueAfter)
			}
			return err
		})
	}
	if got := events(); strings.Count(got, "Warning Withdrawn node a stopped announcing "+bgpServiceIPv4) != 1 {
		t.Errorf("got events %q, want one Withdrawn warning", got)
	}
}
