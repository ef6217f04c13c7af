package flow

import (
	"testing"

	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/tripod-cluster/tripod/dataplane/nettest"
)

// Node ports on loopback need route_localnet, which makes the kernel accept packets for 127.0.0.1 from the network
// (CVE-2020-8558).
func TestLoopback_UnreachableFromOtherHosts(t *testing.T) {
	inEveryMode(t, func(w *world) {
		w.service(dataplane.TCP, 1, []*nettest.Host{w.B}, func(s *dataplane.Service) { s.NodePort = nodePort })
		w.Client.SendLoopbackTo(nettest.NodeIP)
		for _, p := range []dataplane.Protocol{dataplane.TCP, dataplane.UDP} {
			w.Node.ServeAt(p.String(), "127.0.0.1", 7070)
			w.expect(w.Node, p, w.hostPortInFamily("127.0.0.1", 7070), "127.0.0.1", w.Node)
			w.unanswered(w.Client, p, w.hostPortInFamily("127.0.0.1", 7070))
		}
	})
}
