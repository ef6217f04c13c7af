package nftables

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/tripod-cluster/tripod/dataplane/netrules"
)

// frontend is an address and port, or a node port, at which clients reach a Service.
type frontend struct {
	addr  netip.Addr // the zero value for a node port
	port  uint16
	proto dataplane.Protocol
}

func serviceFrontends(s *dataplane.Service) (out []frontend) {
	for _, a := range s.VirtualAddrs() {
		out = append(out, frontend{a.Addr(), a.Port(), s.Protocol})
	}
	if s.NodePort != 0 {
		out = append(out, frontend{port: s.NodePort, proto: s.Protocol})
	}
	return out
}

// key returns the frontend's set key, with spare capacity for appending more fields.
func (f frontend) key() netrules.Tuple {
	return make(netrules.Tuple, 0, 48).Addr(f.addr).Protocol(uint8(f.proto)).Port(f.port)
}

// frontendState lists the Services that use a frontend, and its table items. There can be several Services: two may
// specify the same external IP, and a reassigned address may be observed on its new Service first.
type frontendState struct {
	services   []*dataplane.Service
	tableItems []*netrules.Item
}

// owningService returns the Service that gets the frontend's traffic. A ClusterIP takes precedence, then a LoadBalancer IP,
// then a Service with endpoints. The result does not depend on the order of events, so it is the same on all nodes and
// after a restart.
func (c *frontendState) owningService(f frontend) *dataplane.Service {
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
	return slices.MinFunc(c.services, func(a, b *dataplane.Service) int { return cmp.Or(rank(a)-rank(b), a.Compare(b.ID)) })
}

// frontendIndex maps the Services of one IP family to frontends and table items.
type frontendIndex struct {
	table     *netrules.IncrementalTable
	services  map[dataplane.ID]*dataplane.Service
	frontends map[frontend]*frontendState
}

func newFrontendIndex(table *netrules.IncrementalTable) frontendIndex {
	return frontendIndex{table, map[dataplane.ID]*dataplane.Service{}, map[frontend]*frontendState{}}
}

// setService replaces a Service, or removes it if s is nil. The table's next Commit writes the change.
func (x *frontendIndex) setService(id dataplane.ID, s *dataplane.Service) {
	previous := x.services[id]
	if previous == s {
		return
	}
	var touched []frontend
	if previous != nil {
		delete(x.services, id)
		touched = serviceFrontends(previous)
		for _, f := range touched {
			x.frontends[f].services = slices.DeleteFunc(x.frontends[f].services, func(o *dataplane.Service) bool { return o == previous })
		}
	}
	if s != nil {
		x.services[id] = s
		for _, f := range serviceFrontends(s) {
			if x.frontends[f] == nil {
				x.frontends[f] = &frontendState{}
			}
			x.frontends[f].services = append(x.frontends[f].services, s)
			if !slices.Contains(touched, f) {
				touched = append(touched, f)
			}
		}
	}
	for _, f := range touched {
		c := x.frontends[f]
		for _, it := range c.tableItems {
			it.Release()
		}
		if len(c.services) == 0 {
			delete(x.frontends, f)
		} else {
			c.tableItems = planFrontend(x.table, f, c.owningService(f))
		}
	}
}
