// Package conntrack forgets tracked UDP flows that lead to backends which left. A flow keeps a client's source port
// tied to the backend it was first translated to for as long as datagrams come, whatever the rules say by then.
// It also deletes unanswered TCP connection attempts to such backends, so that the next SYN gets another one.
package conntrack

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/tripod-cluster/tripod/internal/host/rtnetlink"
	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// Cleaner implements dataplane.FlowCleaner with the kernel's connection tracking table.
type Cleaner struct {
	h     *netlink.Handle
	table *table
}

// New opens a Cleaner for the network namespace of the calling thread.
func New() (*Cleaner, error) {
	h, err := netlink.NewHandle(unix.NETLINK_NETFILTER, unix.NETLINK_ROUTE)
	if err != nil {
		return nil, fmt.Errorf("open connection tracking: %w", err)
	}
	t, err := openTable()
	if err != nil {
		h.Close()
		return nil, fmt.Errorf("open connection tracking: %w", err)
	}
	return &Cleaner{h: h, table: t}, nil
}

// Close releases the sockets.
func (c *Cleaner) Close() {
	c.h.Close()
	c.table.close()
}

// Clean implements dataplane.FlowCleaner. It lists the table once for each family and protocol concerned.
func (c *Cleaner) Clean(ctx context.Context, services []*dataplane.Service) (int, error) {
	return c.CleanConcurrently(ctx, services, func(dataplane.ID) *dataplane.Service { return nil })
}

// CleanConcurrently implements dataplane.ConcurrentFlowCleaner.
func (c *Cleaner) CleanConcurrently(ctx context.Context, services []*dataplane.Service, programmed func(dataplane.ID) *dataplane.Service) (int, error) {
	total := 0
	var errs []error
	for _, f := range []dataplane.Family{dataplane.IPv4, dataplane.IPv6} {
		filter := newFilter(f, services)
		if filter == nil {
			continue
		}
		if err := ctx.Err(); err != nil {
			return total, err
		}
		if len(filter.nodePorts) > 0 {
			if err := filter.learnLocal(c.h, f); err != nil {
				errs = append(errs, err)
			}
		}
		filter.programmed = programmed
		for protocol, port := range filter.ports {
			n, err := c.table.deleteMatching(ctx, selector{uint8(f), protocol, port}, filter.MatchConntrackFlow)
			total += n
			if err != nil {
				errs = append(errs, fmt.Errorf("delete %s flows: %w", f, err))
			}
		}
	}
	return total, errors.Join(errs...)
}

// filter picks stale flows; it is a netlink.CustomConntrackFilter.
type filter struct {
	addrs     map[frontend]backends
	nodePorts map[frontend]backends // without an address
	local     map[netip.Addr]bool
	ports     map[uint8]uint16 // by protocol, the port of all frontends, or 0 if they have several

	programmed func(dataplane.ID) *dataplane.Service // may be nil
}

type frontend struct {
	protocol uint8
	addr     netip.Addr
	port     uint16
}

var protocols = map[dataplane.Protocol]uint8{dataplane.UDP: unix.IPPROTO_UDP, dataplane.TCP: unix.IPPROTO_TCP}

// backends are the endpoints with which the flows of a Service may continue.
type backends struct {
	service *dataplane.Service
	serving map[netip.AddrPort]bool
}

// newFilter gives nil where no service is a UDP or TCP service of the family. A later service of the same address overrules
// an earlier one: callers put what is gone before what is there.
func newFilter(f dataplane.Family, services []*dataplane.Service) *filter {
	x := &filter{addrs: map[frontend]backends{}, nodePorts: map[frontend]backends{}, local: map[netip.Addr]bool{}, ports: map[uint8]uint16{}}
	for _, s := range services {
		protocol, ok := protocols[s.Protocol]
		if !ok || s.Family != f {
			continue
		}
		if port, ok := x.ports[protocol]; s.NodePort != 0 || ok && port != s.ServicePort {
			x.ports[protocol] = 0
		} else {
			x.ports[protocol] = s.ServicePort
		}
		b := backends{s, s.Serving()}
		for _, a := range s.VirtualAddrs() {
			x.addrs[frontend{protocol, a.Addr(), a.Port()}] = b
		}
		if s.NodePort != 0 {
			x.nodePorts[frontend{protocol: protocol, port: s.NodePort}] = b
		}
	}
	if len(x.addrs)+len(x.nodePorts) == 0 {
		return nil
	}
	return x
}

func (x *filter) learnLocal(h *netlink.Handle, f dataplane.Family) error {
	family := netlink.FAMILY_V4
	if f == dataplane.IPv6 {
		family = netlink.FAMILY_V6
	}
	addrs, err := rtnetlink.List(func() ([]netlink.Addr, error) { return h.AddrList(nil, family) })
	if err != nil {
		return fmt.Errorf("list the node's addresses: %w", err)
	}
	for _, a := range addrs {
		if ip, ok := netip.AddrFromSlice(a.IP); ok {
			x.local[ip.Unmap()] = true
		}
	}
	return nil
}

// MatchConntrackFlow says whether a flow is to be deleted: it is addressed to one of the services and its replies
// come from something that is no backend of it (the address itself, when it was never translated).
func (x *filter) MatchConntrackFlow(flow *netlink.ConntrackFlow) bool {
	protocol := flow.Forward.Protocol
	if tcp, ok := flow.ProtoInfo.(*netlink.ProtoInfoTCP); protocol != unix.IPPROTO_UDP && (!ok || tcp.State != nl.TCP_CONNTRACK_SYN_SENT) {
		return false
	}
	dst, ok := addrPort(flow.Forward.DstIP, flow.Forward.DstPort)
	if !ok {
		return false
	}
	index, key := x.addrs, frontend{protocol, dst.Addr(), dst.Port()}
	if _, ok := index[key]; !ok && x.local[dst.Addr()] {
		index, key.addr = x.nodePorts, netip.Addr{}
	}
	b, known := index[key]
	from, ok := addrPort(flow.Reverse.SrcIP, flow.Reverse.SrcPort)
	if !known || !ok || b.serving[from] {
		return false
	}
	if x.programmed != nil { // The flow may lead to an endpoint that was added after the filter was built.
		if s := x.programmed(b.service.ID); s != nil && s != b.service && key.belongsTo(s) {
			b = backends{s, s.Serving()}
			index[key] = b
		}
	}
	return !b.serving[from]
}

func (f frontend) belongsTo(s *dataplane.Service) bool {
	if !f.addr.IsValid() {
		return f.port == s.NodePort
	}
	return slices.Contains(s.VirtualAddrs(), netip.AddrPortFrom(f.addr, f.port))
}

func addrPort(ip net.IP, port uint16) (netip.AddrPort, bool) {
	a, ok := netip.AddrFromSlice(ip)
	return netip.AddrPortFrom(a.Unmap(), port), ok
}
