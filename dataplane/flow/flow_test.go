package flow

import (
	"net/netip"
	"os"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/tripod-cluster/tripod/dataplane/modes"
	"github.com/tripod-cluster/tripod/dataplane/nettest"
)

// scenario is one thing that packets are to do. n is the scenario's number, for an address of its own.
type scenario struct {
	name   string
	run    func(w *world, n int, proto dataplane.Protocol)
	only   dataplane.Protocol // 0: TCP and UDP
	sctp   bool               // and SCTP, where the kernel has it
	family dataplane.Family   // 0: both
	except string             // a mode that does not do it
}

func (sc scenario) protocols(mode string) []dataplane.Protocol {
	if sc.only != 0 {
		return []dataplane.Protocol{sc.only}
	}
	out := []dataplane.Protocol{dataplane.TCP, dataplane.UDP}
	if os.Getenv("TRIPOD_GUEST") != "" && mode != modes.IPVS { // it is slow, and these run outside of it too
		out = out[:1]
	}
	if sc.sctp && hasSCTP() {
		out = append(out, dataplane.SCTP)
	}
	return out
}

const nodePort = 30080

func nodePortOf(n int) uint16 { return nodePort + uint16(n) }

var scenarios = []scenario{
	{name: "a pod reaches a cluster address unmasqueraded", sctp: true, run: func(w *world, n int, p dataplane.Protocol) {
		s := w.service(p, n, []*nettest.Host{w.B, w.Far}, nil)
		for range 4 {
			w.expect(w.A, p, w.clusterIPAndPort(s), w.A.IP, w.B, w.Far)
		}
	}},
	{name: "the node reaches a cluster address", run: func(w *world, n int, p dataplane.Protocol) {
		s := w.service(p, n, []*nettest.Host{w.B, w.Far}, nil)
		for range 4 {
			w.expect(w.Node, p, w.clusterIPAndPort(s), "", w.B, w.Far)
		}
	}},
	{name: "a client outside that reaches a cluster address is masqueraded", run: func(w *world, n int, p dataplane.Protocol) {
		s := w.service(p, n, []*nettest.Host{w.B}, nil)
		w.expect(w.Client, p, w.clusterIPAndPort(s), nettest.Gateway, w.B)
		w.set(w.with(s, w.Far))
		w.expect(w.Client, p, w.clusterIPAndPort(s), nettest.NodeIP, w.Far)
	}},
	{name: "a pod reaches itself through its service", run: func(w *world, n int, p dataplane.Protocol) {
		s := w.service(p, n, []*nettest.Host{w.A}, nil)
		w.expect(w.A, p, w.clusterIPAndPort(s), nettest.Gateway, w.A)
	}},
	{name: "node port from outside, from the node and from pods", run: func(w *world, n int, p dataplane.Protocol) {
		port := nodePortOf(n)
		w.service(p, n, []*nettest.Host{w.B}, func(s *dataplane.Service) { s.NodePort = port })
		w.expect(w.Client, p, w.hostPortInFamily(nettest.NodeIP, port), nettest.Gateway, w.B)
		w.expect(w.Node, p, w.hostPortInFamily(nettest.NodeIP, port), "", w.B)
		w.expect(w.Node, p, w.hostPortInFamily(nettest.Gateway, port), "", w.B)
		w.expect(w.A, p, w.hostPortInFamily(nettest.NodeIP, port), "", w.B)
		w.expect(w.A, p, w.hostPortInFamily(nettest.Gateway, port), "", w.B)
		w.expect(w.B, p, w.hostPortInFamily(nettest.NodeIP, port), "", w.B)
	}},
	{name: "node port on the loopback", except: modes.IPVS, family: dataplane.IPv4, run: func(w *world, n int, p dataplane.Protocol) {
		port := nodePortOf(n)
		s := w.service(p, n, []*nettest.Host{w.B}, func(s *dataplane.Service) { s.NodePort = port })
		w.expect(w.Node, p, w.hostPortInFamily("127.0.0.1", port), "", w.B)
		w.set(w.with(s, w.Far))
		w.expect(w.Node, p, w.hostPortInFamily("127.0.0.1", port), "", w.Far)
	}},
	{name: "node port with only a far endpoint is masqueraded", sctp: true, run: func(w *world, n int, p dataplane.Protocol) {
		port := nodePortOf(n)
		w.service(p, n, []*nettest.Host{w.Far}, func(s *dataplane.Service) { s.NodePort = port })
		w.expect(w.Client, p, w.hostPortInFamily(nettest.NodeIP, port), nettest.NodeIP, w.Far)
	}},
	{name: "external policy Local keeps the client's address and stays on the node", sctp: true, run: func(w *world, n int, p dataplane.Protocol) {
		port := nodePortOf(n)
		s := w.service(p, n, []*nettest.Host{w.B, w.Far}, func(s *dataplane.Service) { s.NodePort, s.ExternalLocal = port, true })
		for range 4 {
			w.expect(w.Client, p, w.hostPortInFamily(nettest.NodeIP, port), nettest.ClientIP, w.B)
		}
		w.set(w.with(s, w.Far)) // none here: a load balancer is to try another node
		w.fails(w.Client, p, w.hostPortInFamily(nettest.NodeIP, port), "timeout")
		w.expect(w.A, p, w.clusterIPAndPort(s), w.A.IP, w.Far) // the cluster address is not concerned
	}},
	{name: "internal policy Local uses this node's endpoints only", run: func(w *world, n int, p dataplane.Protocol) {
		s := w.service(p, n, []*nettest.Host{w.B, w.Far}, func(s *dataplane.Service) { s.InternalLocal = true })
		for range 6 {
			w.expect(w.A, p, w.clusterIPAndPort(s), w.A.IP, w.B)
		}
	}},
	{name: "an external address works from outside and from pods", run: func(w *world, n int, p dataplane.Protocol) {
		w.service(p, n, []*nettest.Host{w.B}, func(s *dataplane.Service) {
			s.ExternalIPs = []netip.Addr{netip.MustParseAddr("192.0.2.10")}
			s.ServicePort = 1000 + uint16(n)
		})
		w.expect(w.Client, p, w.hostPortInFamily("192.0.2.10", 1000+uint16(n)), nettest.Gateway, w.B)
		w.expect(w.A, p, w.hostPortInFamily("192.0.2.10", 1000+uint16(n)), "", w.B)
	}},
	{name: "a load balancer address admits its source ranges only", run: func(w *world, n int, p dataplane.Protocol) {
		port := 1000 + uint16(n)
		s := w.service(p, n, []*nettest.Host{w.B}, func(s *dataplane.Service) {
			s.LoadBalancerIPs = []netip.Addr{netip.MustParseAddr("192.0.2.20")}
			s.ServicePort = port
			s.SourceRanges = []netip.Prefix{netip.MustParsePrefix(nettest.ClientIP + "/32")}
		})
		w.expect(w.Client, p, w.hostPortInFamily("192.0.2.20", port), nettest.Gateway, w.B)
		closed := *s
		closed.SourceRanges = []netip.Prefix{netip.MustParsePrefix("198.51.100.0/24")}
		w.set(&closed)
		w.unanswered(w.Client, p, w.hostPortInFamily("192.0.2.20", port))
	}},
	{name: "no endpoints: refused at once", run: func(w *world, n int, p dataplane.Protocol) {
		port := nodePortOf(n)
		s := w.service(p, n, nil, func(s *dataplane.Service) { s.NodePort = port })
		w.fails(w.A, p, w.clusterIPAndPort(s), "refused")
		w.fails(w.Node, p, w.clusterIPAndPort(s), "refused")
		w.fails(w.Client, p, w.clusterIPAndPort(s), "refused")
		w.fails(w.Client, p, w.hostPortInFamily(nettest.NodeIP, port), "refused")
		w.set(w.with(s, w.B))
		w.expect(w.A, p, w.clusterIPAndPort(s), w.A.IP, w.B)
		w.expect(w.Client, p, w.hostPortInFamily(nettest.NodeIP, port), "", w.B)
	}},
	{name: "new connections follow an endpoint change", run: func(w *world, n int, p dataplane.Protocol) {
		s := w.service(p, n, []*nettest.Host{w.B}, nil)
		for range 3 {
			w.expect(w.A, p, w.clusterIPAndPort(s), "", w.B)
		}
		w.set(w.with(s, w.C))
		for range 3 {
			w.expect(w.A, p, w.clusterIPAndPort(s), "", w.C)
		}
	}},
	{name: "terminating endpoints serve when nothing else does", run: func(w *world, n int, p dataplane.Protocol) {
		s := w.service(p, n, []*nettest.Host{w.B, w.C}, func(s *dataplane.Service) {
			s.Endpoints[0].Ready, s.Endpoints[0].Terminating = false, true
		})
		for range 4 {
			w.expect(w.A, p, w.clusterIPAndPort(s), "", w.C)
		}
		all := *s
		all.Endpoints = w.endpoints(p, w.B)
		all.Endpoints[0].Ready, all.Endpoints[0].Terminating = false, true
		w.set(&all)
		w.expect(w.A, p, w.clusterIPAndPort(s), "", w.B)
	}},
	{name: "connections spread over the endpoints", only: dataplane.TCP, run: func(w *world, n int, p dataplane.Protocol) {
		s := w.service(p, n, []*nettest.Host{w.B, w.C, w.Far}, nil)
		const asked = 150
		got := tally(w.A.AskTimes("tcp", w.clusterIPAndPort(s), asked))
		for _, h := range []*nettest.Host{w.B, w.C, w.Far} {
			// A fair random choice is outside this with a probability below 1e-9.
			if got[h.Name] < asked/3-40 || got[h.Name] > asked/3+40 {
				w.t.Errorf("%d connections went %v, want about %d each", asked, got, asked/3)
				break
			}
		}
	}},
	{name: "client affinity keeps a client with an endpoint", run: func(w *world, n int, p dataplane.Protocol) {
		s := w.service(p, n, []*nettest.Host{w.B, w.C, w.Far}, func(s *dataplane.Service) { s.AffinityTimeout = time.Hour })
		for _, from := range []*nettest.Host{w.A, w.Client} {
			if got := tally(from.AskTimes(p.String(), w.clusterIPAndPort(s), 20)); len(got) != 1 {
				w.t.Errorf("%s with affinity was sent to %v", from.Name, got)
			}
		}
	}},
	{name: "client affinity moves on when the endpoint leaves, and stays when it is back", only: dataplane.TCP, run: func(w *world, n int, p dataplane.Protocol) {
		s := w.service(p, n, []*nettest.Host{w.B}, func(s *dataplane.Service) { s.AffinityTimeout = time.Hour })
		w.expect(w.A, p, w.clusterIPAndPort(s), "", w.B)
		w.set(w.with(s, w.C))
		w.expect(w.A, p, w.clusterIPAndPort(s), "", w.C)
		w.set(w.with(s, w.B, w.C))
		for range 6 {
			w.expect(w.A, p, w.clusterIPAndPort(s), "", w.C)
		}
	}},
	{name: "a pod reaches itself as an endpoint that names no node", only: dataplane.TCP, run: func(w *world, n int, p dataplane.Protocol) {
		s := w.service(p, n, []*nettest.Host{w.A}, func(s *dataplane.Service) { s.Endpoints[0].Local, s.Endpoints[0].Unplaced = false, true })
		w.expect(w.A, p, w.clusterIPAndPort(s), nettest.Gateway, w.A)
	}},
	{name: "external policy Local does not bind pods and the node", except: modes.IPVS, run: func(w *world, n int, p dataplane.Protocol) {
		s := w.service(p, n, []*nettest.Host{w.Far}, func(s *dataplane.Service) { s.NodePort, s.ExternalLocal = nodePortOf(n), true })
		w.expect(w.A, p, w.hostPortInFamily(nettest.NodeIP, s.NodePort), w.A.IP, w.Far)
		w.expect(w.Node, p, w.hostPortInFamily(nettest.NodeIP, s.NodePort), "", w.Far)
	}},
	{name: "a silent host gets connections only where there is no other", run: func(w *world, n int, p dataplane.Protocol) {
		s := w.service(p, n, []*nettest.Host{w.Far}, func(s *dataplane.Service) { s.Endpoints[0].Silent = true })
		w.expect(w.A, p, w.clusterIPAndPort(s), "", w.Far)
		w.service(p, n, []*nettest.Host{w.B, w.Far}, func(s *dataplane.Service) { s.Endpoints[1].Silent = true })
		for range 6 {
			w.expect(w.A, p, w.clusterIPAndPort(s), "", w.B)
		}
	}},
	{name: "a long connection survives changes of its service and of others", only: dataplane.TCP, run: func(w *world, n int, p dataplane.Protocol) {
		s := w.service(p, n, []*nettest.Host{w.B}, nil)
		c := w.A.Open("tcp", w.clusterIPAndPort(s))
		w.check("before", c.Say(), w.A.IP, w.B)
		other := w.service(p, n+1, []*nettest.Host{w.C}, nil)
		w.check("after another service came", c.Say(), w.A.IP, w.B)
		w.set(w.with(s, w.B, w.C))
		w.check("after an endpoint came", c.Say(), w.A.IP, w.B)
		w.set(w.with(s, w.C))
		w.check("after its own endpoint stopped taking new ones", c.Say(), w.A.IP, w.B)
		w.expect(w.A, p, w.clusterIPAndPort(s), "", w.C)
		w.remove(other)
		w.dp.Resync()
		w.settled()
		w.check("after a verification", c.Say(), w.A.IP, w.B)
	}},
	{name: "a datagram socket moves on when its backend left", only: dataplane.UDP, run: func(w *world, n int, p dataplane.Protocol) {
		port := nodePortOf(n)
		s := w.service(p, n, []*nettest.Host{w.B}, func(s *dataplane.Service) { s.NodePort = port })
		pod, out := w.A.Open("udp", w.clusterIPAndPort(s)), w.Client.Open("udp", w.hostPortInFamily(nettest.NodeIP, port))
		w.check("pod, before", pod.Say(), "", w.B)
		w.check("client, before", out.Say(), "", w.B)
		w.set(w.with(s, w.C))
		w.check("pod, after", pod.Say(), "", w.C)
		w.check("client, after", out.Say(), "", w.C)
		w.set(w.with(s, w.C, w.B))
		w.check("pod, after another came", pod.Say(), "", w.C)
	}},
	{name: "a datagram socket that began before there were endpoints arrives", only: dataplane.UDP, run: func(w *world, n int, p dataplane.Protocol) {
		to := w.hostPortInFamily("10.96.1."+itoa(n), 80)
		c := w.A.Open("udp", to)
		if a := c.Say(); a.Fail == "" { // no such service yet: the flow is tracked, untranslated
			w.t.Errorf("%s answered for a service that is not there", a.Who)
		}
		w.service(p, n, []*nettest.Host{w.B}, nil)
		w.check("after the service came", c.Say(), "", w.B)
	}},
	{name: "a service that is gone leaves nothing that answers", run: func(w *world, n int, p dataplane.Protocol) {
		port := nodePortOf(n)
		s := w.service(p, n, []*nettest.Host{w.B}, func(s *dataplane.Service) { s.NodePort = port })
		w.expect(w.A, p, w.clusterIPAndPort(s), "", w.B)
		w.remove(s)
		w.unanswered(w.A, p, w.clusterIPAndPort(s))
		w.unanswered(w.Client, p, w.hostPortInFamily(nettest.NodeIP, port))
	}},
}

func itoa(n int) string { return netip.AddrFrom4([4]byte{0, 0, 0, byte(n)}).String()[6:] }

func TestFlows(t *testing.T) {
	inEveryMode(t, func(w *world) {
		for _, f := range []dataplane.Family{dataplane.IPv6, dataplane.IPv4} { // first as on a node that has no IPv4 service
			for i, sc := range scenarios {
				if sc.family != 0 && sc.family != f || sc.except == w.mode {
					continue
				}
				for j, p := range sc.protocols(w.mode) {
					w.t.Run(f.String()+"/"+p.String()+"/"+sc.name, func(t *testing.T) {
						w := w.in(t).forFamily(f)
						sc.run(w, 1+i*6+j*2, p)
						for _, s := range w.dp.Status() {
							w.dp.Remove(s.ID)
						}
						w.settled()
					})
				}
			}
		}
	})
}
