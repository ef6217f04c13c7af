package flow

import (
	"slices"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/tripod-cluster/tripod/dataplane/modes"
	"github.com/tripod-cluster/tripod/dataplane/nettest"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

func (w *world) switchProxyMode(o modes.Options) {
	w.t.Helper()
	b, err := modes.Open(o)
	if err == nil {
		err = w.dp.SetBackend(w.t.Context(), b)
	}
	if err != nil {
		w.t.Fatal(err)
	}
	w.settled()
}

func TestSwitchMode_KeepsConnectionsAndCleansUp(t *testing.T) {
	run := modesToRun()
	reversed := slices.Clone(run)
	slices.Reverse(reversed)
	w := newWorld(t, run[0])
	s := w.service(dataplane.TCP, 1, []*nettest.Host{w.B}, func(s *dataplane.Service) { s.NodePort = nodePort })
	w.forFamily(dataplane.IPv6).set(s)
	type connection struct {
		*nettest.Talk
		what string
	}
	var connections []connection
	var sockets []*nettest.Talk
	datagrams := w.service(dataplane.UDP, 2, []*nettest.Host{w.B}, nil)
	for _, mode := range slices.Concat(run, run[:1], reversed) { // covers every pair of modes, starting with a switch to the same mode
		w.switchProxyMode(options(mode))
		for _, f := range families {
			w := w.forFamily(f)
			for from, to := range map[*nettest.Host]string{w.A: w.clusterIPAndPort(s), w.B: w.clusterIPAndPort(s), w.Node: w.clusterIPAndPort(s), w.Client: w.hostPortInFamily(nettest.NodeIP, nodePort)} {
				connections = append(connections, connection{from.Open("tcp", to), from.Name + " to " + to + " since mode " + mode})
			}
		}
		for _, c := range connections {
			w.check("in mode "+mode+", "+c.what, c.Say(), "", w.B)
		}
		sockets = append(sockets, w.A.Open("udp", w.clusterIPAndPort(datagrams)))
		for _, c := range sockets { // UDP flows that began in IPVS mode are balanced again.
			poll.Until(t, 2*time.Minute, "datagrams in mode "+mode, func() bool { return c.Say().Who == w.B.Name })
		}
		if mode != modes.IPVS {
			w.expect(w.Node, dataplane.TCP, w.hostPortInFamily("127.0.0.1", nodePort), "", w.B)
		}
		for _, other := range modes.All {
			if traces := nettest.Traces(t, other); other != mode && other != modes.IPVS && len(traces) > 0 {
				t.Errorf("in mode %s: got leftovers of mode %s: %v, want none", mode, other, traces)
			} else if other == mode && len(traces) == 0 {
				t.Errorf("got no kernel state of the active mode %s, so the check for leftovers is ineffective", mode)
			}
		}
	}
	w.remove(s)
	w.unanswered(w.A, dataplane.TCP, w.clusterIPAndPort(s)) // The virtual servers that IPVS is draining must not answer either.
	for _, c := range connections {
		c.Close()
	}
	if run[0] != modes.IPVS {
		poll.Until(t, 2*time.Minute, "IPVS state to be removed after its last connection", func() bool { return len(nettest.Traces(t, modes.IPVS)) == 0 })
	}
}

func TestSwitchMode_AppliesChangedOptions(t *testing.T) {
	inEveryMode(t, func(w *world) {
		o := options(w.mode)
		o.Scheduler, o.MasqueradeAll, o.LocalhostNodePorts = "lc", true, false
		o.NodePortAddresses = prefixes("172.30.0.0/24", "fd00:30::/64", "127.0.0.0/8")
		s := w.service(dataplane.TCP, 1, []*nettest.Host{w.B}, func(s *dataplane.Service) { s.NodePort = nodePort })
		w.forFamily(dataplane.IPv6).set(s)
		w.switchProxyMode(o)
		for _, f := range families {
			w := w.forFamily(f)
			w.expect(w.A, dataplane.TCP, w.clusterIPAndPort(s), nettest.Gateway, w.B)
			w.expect(w.A, dataplane.TCP, w.hostPortInFamily(nettest.NodeIP, nodePort), "", w.B)
			w.fails(w.A, dataplane.TCP, w.hostPortInFamily(nettest.Gateway, nodePort), "refused")
		}
		w.fails(w.Node, dataplane.TCP, w.hostPortInFamily("127.0.0.1", nodePort), "refused")
	})
}
