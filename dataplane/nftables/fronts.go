package nftables

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/tripod-cluster/tripod/netrules"
)

// front is what a client connects to.
type front struct {
	addr  netip.Addr // invalid: a node port
	port  uint16
	proto dataplane.Protocol
}

func frontsOf(s *dataplane.Service) (out []front) {
	for _, a := range s.VirtualAddrs() {
		out = append(out, front{a.Addr(), a.Port(), s.Protocol})
	}
	if s.NodePort != 0 {
		out = append(out, front{port: s.NodePort, proto: s.Protocol})
	}
	return out
}

// key has room for what follows it in a longer key.
func (f front) key() netrules.Tuple {
	return make(netrules.Tuple, 0, 48).Addr(f.addr).Protocol(uint8(f.proto)).Port(f.port)
}

// claims are the services that want a front: nothing keeps two from naming one external address, and an address that moves
// may be seen at its new Service first.
type claims struct {
	by   []*dataplane.Service
	held []*netrules.Item
}

// owner is who has the front: whose cluster address it is, else whose load balancer's; among equals one with endpoints.
// It does not depend on the order of arrival, so that all nodes and every restart agree.
func (c *claims) owner(f front) *dataplane.Service {
	rank := func(s *dataplane.Service) (n int) {
		if s.ClusterIP != f.addr {
			n += 4
		}
		if !slices.Contains(s.LoadBalancerIPs, f.addr) {
			n += 2
		}
		if len(s.Select().Cluster) == 0 {
			n++
		}
		return n
	}
	return slices.MinFunc(c.by, func(a, b *dataplane.Service) int { return cmp.Or(rank(a)-rank(b), a.Compare(b.ID)) })
}

// fronts are one family's services, as its table has them.
type fronts struct {
	table    *netrules.Ledger
	services map[dataplane.ID]*dataplane.Service
	claims   map[front]*claims
}

func newFronts(table *netrules.Ledger) fronts {
	return fronts{table, map[dataplane.ID]*dataplane.Service{}, map[front]*claims{}}
}

// put replaces a service, or with nil removes it, for the table's next Commit.
func (x *fronts) put(id dataplane.ID, s *dataplane.Service) {
	was := x.services[id]
	if was == s {
		return
	}
	var touched []front
	if was != nil {
		delete(x.services, id)
		touched = frontsOf(was)
		for _, f := range touched {
			x.claims[f].by = slices.DeleteFunc(x.claims[f].by, func(o *dataplane.Service) bool { return o == was })
		}
	}
	if s != nil {
		x.services[id] = s
		for _, f := range frontsOf(s) {
			if x.claims[f] == nil {
				x.claims[f] = &claims{}
			}
			x.claims[f].by = append(x.claims[f].by, s)
			if !slices.Contains(touched, f) {
				touched = append(touched, f)
			}
		}
	}
	for _, f := range touched {
		c := x.claims[f]
		for _, it := range c.held {
			it.Release()
		}
		if len(c.by) == 0 {
			delete(x.claims, f)
		} else {
			c.held = plan(x.table, f, c.owner(f))
		}
	}
}
