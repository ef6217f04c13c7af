package services

import (
	"net"
	"net/netip"
	"path/filepath"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/tripod-cluster/tripod/dataplane/announce"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

// tiedNodes returns the hosts of the nodes a and b, which know each other's MAC address, and which node wins their tie.
func tiedNodes(t *testing.T, addr string) (hosts map[string]*host, winner, loser string) {
	all := newL2Network(t, 2)
	hosts = map[string]*host{"a": all[0], "b": all[1]}
	for name, other := range map[string]string{"a": "b", "b": "a"} {
		must(t, hosts[name].net.NeighSet(&netlink.Neigh{LinkIndex: hosts[name].link.Attrs().Index, State: netlink.NUD_PERMANENT,
			IP: net.ParseIP(node(other).Status.Addresses[0].Address), HardwareAddr: hosts[other].link.Attrs().HardwareAddr}))
	}
	if hash := hashAddr(netip.MustParseAddr(addr)); rendezvousHashScore("a", hash) < rendezvousHashScore("b", hash) {
		return hosts, "a", "b"
	}
	return hosts, "b", "a"
}

func TestL2Announcer_DifferentCachesLeaveOneHolder(t *testing.T) {
	forEachFamily(t, func(t *testing.T, web string) {
		hosts, winner, loser := tiedNodes(t, web)
		holds := func(name string) bool { return hosts[name].addressLifetime(t, web) > 0 }
		start := func(name, other string) (stop func()) {
			cordoned := node(other)
			cordoned.Spec.Unschedulable = true
			stop = hosts[name].startAnnouncer(t, name, filepath.Join(t.TempDir(), name), fake.NewClientset(node(name), cordoned, loadBalancer("web", makeDualStack)))
			poll.Until(t, time.Minute, "node "+name+" holds the address", func() bool { return holds(name) })
			return stop
		}
		stopWinner := start(winner, loser)
		start(loser, winner)
		poll.Until(t, time.Minute, "only the winner holds the address", func() bool { return holds(winner) && !holds(loser) })

		hosts[loser].apiUnreachable.Store(true)
		stopWinner()
		must(t, hosts[winner].net.LinkSetDown(hosts[winner].link))
		poll.Until(t, time.Minute, "the loser takes the address back without the control plane", func() bool { return holds(loser) })
	})
}

func TestL2Announcer_ConcedesWhileWinnerAnswers(t *testing.T) {
	hosts, winner, loser := tiedNodes(t, web)
	k, apiReachable := hosts[loser].manualAnnouncer(t, loser, nil, loadBalancer("web", nil), loser), true
	k.cfg.Heard = func() bool { return apiReachable }
	cordoned := node(winner)
	cordoned.Spec.Unschedulable = true
	must(t, k.cfg.Nodes.Informer().GetStore().Add(cordoned))
	k.advance(t, renewInterval)
	for _, step := range []struct {
		name                                string
		duration                            time.Duration
		apiReachable, winnerReachable, held bool
	}{
		{"during an ordinary move", duplicateGrace - time.Second, true, true, true},
		{"after the grace period", 2 * time.Second, true, true, false},
		{"late in the concession period", concessionPeriod - 2*time.Second, true, true, false},
		{"after the concession period", 3 * time.Second, true, true, true},
		{"when the control plane stops during the conflict", time.Second, false, true, false},
		{"while the control plane stays down", concessionPeriod + time.Second, false, true, false},
		{"when the winner stops answering pings", probeInterval, false, false, true},
	} {
		apiReachable = step.apiReachable
		k.cfg.Alive = func(name string) bool { return name == loser || step.winnerReachable }
		for end := k.now.Add(step.duration); k.now.Before(end); k.advance(t, probeInterval) {
			k.host.inNetns(t, func() error {
				k.onAdvertisement(announce.Advertisement{Addr: netip.MustParseAddr(web), From: hosts[winner].link.Attrs().HardwareAddr}, k.now)
				return nil
			})
		}
		if held := k.host.addressLifetime(t, web) > 0; held != step.held {
			t.Fatalf("%s: the loser holds the address = %t, want %t", step.name, held, step.held)
		}
	}
}
