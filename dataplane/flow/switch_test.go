package flow

import (
	"slices"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/tripod-cluster/tripod/dataplane/modes"
	"github.com/tripod-cluster/tripod/dataplane/nettest"
	"github.com/tripod-cluster/tripod/internal/poll"
)

func (w *world) switchTo(o modes.Options) {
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

func TestSwitchingModesKeepsConnectionsAndLeavesNothingOfTheOld(t *testing.T) {
	run := modesToRun()
	back := slices.Clone(run)
	slices.Reverse(back)
	w := newWorld(t, run[0])
	s := w.service(dataplane.TCP, 1, []*nettest.Host{w.B}, func(s *dataplane.Service) { s.NodePort = nodePort })
	w.of(dataplane.IPv6).set(s)
	type talk struct {
		*nettest.Talk
		what string
	}
	var talks []talk
	var sockets []*nettest.Talk
	datagrams := w.service(dataplane.UDP, 2, []*nettest.Host{w.B}, nil)
	for _, mode := range slices.Concat(run, run[:1], back) { // from each to each, and at first to the same
		w.switchTo(options(mode))
		for _, f := range families {
			w := w.of(f)
			for from, to := range map[*nettest.Host]string{w.A: w.cluster(s), w.B: w.cluster(s), w.Node: w.cluster(s), w.Client: w.at(nettest.NodeIP, nodePort)} {
				talks = append(talks, talk{from.Open("tcp", to), from.Name + " to " + to + " since mode " + mode})
			}
		}
		for _, c := range talks {
			w.check("in mode "+mode+", "+c.what, c.Say(), "", w.B)
		}
		sockets = append(sockets, w.A.Open("udp", w.cluster(datagrams)))
		for _, c := range sockets { // those of IPVS find their endpoint anew
			poll.Until(t, 2*time.Minute, "datagrams in mode "+mode, func() bool { return c.Say().Who == w.B.Name })
		}
		if mode != modes.IPVS {
			w.expect(w.Node, dataplane.TCP, w.at("127.0.0.1", nodePort), "", w.B)
		}
		for _, other := range modes.All {
			if traces := nettest.Traces(t, other); other != mode && other != modes.IPVS && len(traces) > 0 {
				t.Errorf("in mode %s there is of mode %s: %v", mode, other, traces)
			} else if other == mode && len(traces) == 0 {
				t.Errorf("found no trace of mode %s while it is in use: the check is blind", mode)
			}
		}
	}
	w.remove(s)
	w.unanswered(w.A, dataplane.TCP, w.cluster(s)) // nor by what IPVS keeps for its connections
	for _, c := range talks {
		c.Close()
	}
	if run[0] != modes.IPVS {
		poll.Until(t, 2*time.Minute, "IPVS to go with its last connection", func() bool { return len(nettest.Traces(t, modes.IPVS)) == 0 })
	}
}

func TestOtherSettingsOfAModeAreTakenUp(t *testing.T) {
	inEveryMode(t, func(w *world) {
		o := options(w.mode)
		o.Scheduler, o.MasqueradeAll, o.LocalhostNodePorts = "lc", true, false
		o.NodePortAddresses = prefixes("172.30.0.0/24", "fd00:30::/64", "127.0.0.0/8")
		s := w.service(dataplane.TCP, 1, []*nettest.Host{w.B}, func(s *dataplane.Service) { s.NodePort = nodePort })
		w.of(dataplane.IPv6).set(s)
		w.switchTo(o)
		for _, f := range families {
			w := w.of(f)
			w.expect(w.A, dataplane.TCP, w.cluster(s), nettest.Gateway, w.B)
			w.expect(w.A, dataplane.TCP, w.at(nettest.NodeIP, nodePort), "", w.B)
			w.fails(w.A, dataplane.TCP, w.at(nettest.Gateway, nodePort), "refused")
		}
		w.fails(w.Node, dataplane.TCP, w.at("127.0.0.1", nodePort), "refused")
	})
}
