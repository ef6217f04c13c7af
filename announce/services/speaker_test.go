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
	"github.com/tripod-cluster/tripod/internal/poll"
)

const (
	channels       = "ipv4 { import all; export all; }; ipv6 { import all; export all; };"
	plainPeer      = "address: 192.0.2.3, peerASN: 64500, localASN: 64512, holdTimeSeconds: "
	plainNeighbour = "local as 64500; neighbor 192.0.2.%d as 64512; "
)

func TestARouterSpreadsConnectionsOverTheNodes(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	for name, x := range map[string]struct{ peer, neighbour, shows string }{
		"between two AS, over IPv4": {"address: 192.0.2.3, peerASN: 4200000000, localASN: 4200000001, passwordKey: top",
			`local as 4200000000; neighbor 192.0.2.%d as 4200000001; password "sesame";`, "as_path: 4200000001\n"},
		"within one, over IPv6": {`address: "2001:db8::3", peerASN: 64512, localASN: 64512, passwordKey: top`,
			`local as 64512; neighbor 2001:db8::%d as 64512; password "sesame";`, "local_pref: 150"},
		"an old router that looks at hop limits": {"address: 192.0.2.3, peerASN: 64500, localASN: 64512, multihop: true",
			plainNeighbour + "enable as4 off; ttl security on;", "as_path: 64512\n"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRack(t, x.peer+", holdTimeSeconds: 90", x.neighbour+channels)
			a, _ := r.speak("a", true)
			r.speak("b", true)
			r.reaches("ab")
			r.tells(" announces " + routed4)
			for _, addr := range []string{routed4, routed6} {
				r.bird.Shows(t, "show route all for "+addr, x.shows, "(64512,100)", "(4200000000, 1, 2)")
				for _, network := range []string{"tcp", "udp"} {
					if _, err := r.ask(network, addr, "22"); !errors.Is(err, unix.ECONNREFUSED) {
						t.Errorf("another port of %s by %s: %v", addr, network, err)
					}
				}
			}
			r.patch(`{"spec":{"sessionAffinity":"ClientIP"}}`)
			poll.Until(t, time.Minute, "one node has the clients", func() bool { return len(r.hops(routed4)) == 1 && len(r.hops(routed6)) == 1 })
			r.bird.Shows(t, "show route for "+routed4, "[a ", "[b ")
			r.patch(`{"spec":{"sessionAffinity":"None"}}`)
			r.reaches("ab")

			_, err := r.api.CoreV1().Nodes().Patch(t.Context(), "b", types.MergePatchType, []byte(`{"spec":{"unschedulable":true}}`), metav1.PatchOptions{})
			must(t, err)
			r.reaches("a")
			if s := a.Sessions(); a.Healthy() != nil || len(s) != 1 || !s[0].Established || s[0].Routes != 2 || s[0].Drops != 0 {
				t.Errorf("%+v, %v", s, a.Healthy())
			}
			must(t, r.custom.Resource(a.routers.resource).Delete(t.Context(), "top", metav1.DeleteOptions{}))
			r.bird.Shows(t, "show protocols a", "Peer de-configured")
			r.reaches("")
		})
	}
}

// Also while there is no control plane to ask.
func TestRoutesOutliveNodedAndNotTheHost(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	r := newRack(t, plainPeer+"90, passwordKey: top", plainNeighbour+`password "sesame";`+channels)
	_, stop := r.speak("a", true)
	r.reaches("a")
	changes := make(chan netlink.RouteUpdate, 100)
	must(t, netlink.RouteSubscribeAt(r.router.ns, changes, t.Context().Done()))
	stop()
	const waits = "graceful restart active"
	r.bird.Shows(t, "show protocols all a", waits)
	r.reaches("a")
	_, stop = r.speak("a", false)
	poll.Until(t, time.Minute, "the router has heard all again", func() bool {
		says := r.bird.Ask("show protocols all a")
		return strings.Contains(says, "Established") && !strings.Contains(says, waits)
	})
	r.reaches("a")
	for len(changes) > 0 {
		if c := <-changes; c.Type == unix.RTM_DELROUTE {
			t.Errorf("the router lost %v", c.Route)
		}
	}

	r.hostStops.Store(true)
	stop()
	r.bird.Shows(t, "show protocols a", "Peer de-configured")
	r.reaches("")
	r.nodes["a"].inside(t, func() error { return removeTables(deadEndTable) }) // as after a reboot
	s, stop := r.speak("a", false)
	if stop(); len(s.Sessions()) > 0 {
		t.Error("a host without Service rules draws traffic")
	}
}

func TestASilentHostLosesItsRoutesByTheHoldTime(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	r := newRack(t, plainPeer+"3", plainNeighbour+channels)
	r.speak("a", true)
	r.speak("b", true)
	r.reaches("ab")
	cable, err := netlink.LinkByName("port0")
	must(t, err)
	must(t, netlink.LinkSetNoMaster(cable))
	cut := time.Now()
	poll.Until(t, time.Minute, "its routes are gone", func() bool { return r.hops(routed4) == "b" })
	t.Logf("gone %v after the cut", time.Since(cut).Round(10*time.Millisecond))
	r.bird.Shows(t, "show protocols a", "Hold timer expired")
	r.tells("SessionDown node a: the router has fallen silent")
	must(t, netlink.LinkSetMasterByIndex(cable, cable.Attrs().MasterIndex))
	r.reaches("ab")
}

func TestWhatARouterDoesNotTakeIsTold(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	for want, neighbour := range map[string]string{
		"expected 64500, received 64501": "local as 64501; neighbor 192.0.2.%d as 64512;" + channels,
		"bad peer as":                    "local as 64500; neighbor 192.0.2.%d as 64513;" + channels,
		"one family are not announced":   plainNeighbour + "ipv4 { import all; export none; };",
	} {
		t.Run(want, func(t *testing.T) {
			r := newRack(t, plainPeer+"90", neighbour)
			s, _ := r.speak("a", true)
			r.tells(want)
			if s.Healthy() == nil {
				t.Error("it says to be well")
			}
		})
	}
}

func TestANodeWithoutARouterReadsNothingElse(t *testing.T) {
	custom := dynamicfake.NewSimpleDynamicClient(apiruntime.NewScheme(),
		object(t, "{apiVersion: network.tripod.dev/v1, kind: BGPPeer, metadata: {name: top}, spec: {passwordKey: top, nodeSelector: {matchLabels: {rack: two}}}}"))
	c := cluster(informers.NewSharedInformerFactory(fake.NewClientset(), 0), "a")
	must(t, c.Nodes.Informer().GetStore().Add(node("a")))
	s := NewSpeaker(SpeakerConfig{Cluster: c, Client: custom})
	poll.Until(t, time.Minute, "it knows the routers", func() bool { _, known, _ := s.look(t.Context()); return known })
	if pause, err := s.decide(t.Context(), time.Now()); pause != 0 || err != nil {
		t.Errorf("it looks again after %v: %v", pause, err)
	}
	for _, a := range custom.Actions() {
		if a.GetResource() != s.routers.resource {
			t.Error(a)
		}
	}
}

// unanswered is a Speaker on node a whose router never answers, and the events since the last look at them. It does not
// run: the test has it decide.
func unanswered(t *testing.T, peer string) (s *Speaker, events func() string) {
	const ours = "{apiVersion: network.tripod.dev/v1, kind: "
	c, recorder := cluster(informers.NewSharedInformerFactory(fake.NewClientset(), 0), "a"), record.NewFakeRecorder(100)
	c.Events = recorder
	must(t, c.Nodes.Informer().GetStore().Add(node("a")))
	s = NewSpeaker(SpeakerConfig{Cluster: c, Serves: func() bool { return true }, HostStops: func() bool { return false }, StateFile: filepath.Join(t.TempDir(), "a"),
		Dial: func(_ *net.Dialer, ctx context.Context, _, _ string) (net.Conn, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		},
		Client: dynamicfake.NewSimpleDynamicClient(apiruntime.NewScheme(),
			object(t, ours+"BGPPeer, metadata: {name: top}, spec: {"+peer+"}}"),
			object(t, ours+"AddressPool, metadata: {name: rack}, spec: {addresses: [198.51.100.1], announce: [BGP]}}"),
			object(t, "{apiVersion: v1, kind: Secret, metadata: {namespace: kube-system, name: another}}"))})
	t.Cleanup(func() { s.end(); s.rules.close() })
	poll.Until(t, time.Minute, "it knows the site", func() bool { _, known, _ := s.look(t.Context()); return known })
	return s, func() (all string) {
		for len(recorder.Events) > 0 {
			all += <-recorder.Events + "\n"
		}
		return all
	}
}

func TestAMissingSecretIsToldOnce(t *testing.T) {
	s, events := unanswered(t, plainPeer+"90, passwordKey: top")
	for range 2 {
		if _, err := s.decide(t.Context(), time.Now()); err == nil {
			t.Error("it has no problem")
		}
	}
	if got := events(); got != "Warning NoPassword node a: BGPPeer top has no password: put it at key top of Secret kube-system/bgp-passwords\n" {
		t.Errorf("events: %s", got)
	}
}

func TestARouteGoesWhoseMarkDoesNotComeBack(t *testing.T) {
	h, start := segment(t, 1)[0], time.Now()
	s, events := unanswered(t, plainPeer+"90")
	for i, step := range []struct {
		at, pause time.Duration
		marked    bool
		routes    int
	}{
		{0, recheck, true, 2},
		{0, unmarked, false, 2},
		{time.Second, recheck, true, 2},
		{unmarked, unmarked, false, 2}, // the time begins anew
		{2*unmarked - time.Second, time.Second, false, 2},
		{2 * unmarked, recheck, false, 0},
		{3 * unmarked, recheck, false, 0},
	} {
		svc := balancer("web", routed)
		if !step.marked {
			svc.Annotations = nil
		}
		must(t, s.cfg.Services.Informer().GetStore().Update(svc))
		h.inside(t, func() error {
			pause, err := s.decide(t.Context(), start.Add(step.at))
			if routes := s.said["top"].Routes; pause != step.pause || len(routes) != step.routes {
				t.Errorf("step %d: %v, and it looks again after %v", i, routes, pause)
			}
			return err
		})
	}
	if got := events(); strings.Count(got, "Warning Withdrawn node a announces "+routed4) != 1 {
		t.Errorf("events: %s", got)
	}
}
