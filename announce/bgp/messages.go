package bgp

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"maps"
	"math"
	"net/netip"
	"slices"
	"time"

	gobgp "github.com/osrg/gobgp/v3/pkg/packet/bgp"
)

// terms are what holds on one connection: what is offered first, then what both have agreed on.
type terms struct {
	Peering
	hops map[gobgp.RouteFamily]netip.Addr // this host's address, for the families that are spoken of
	wide bool                             // the router knows AS numbers of four bytes
}

func familyOf(a netip.Addr) gobgp.RouteFamily {
	if a.Is6() {
		return gobgp.RF_IPv6_UC
	}
	return gobgp.RF_IPv4_UC
}

func (t *terms) offer(local netip.Addr) {
	t.hops = map[gobgp.RouteFamily]netip.Addr{familyOf(local): local}
	if t.OtherHop.IsValid() {
		hop := t.OtherHop
		if !t.Multihop {
			hop = otherHop(local, hop, interfaceAddrs())
		}
		t.hops[familyOf(hop)] = hop
	}
}

// narrow is an AS number where there is room for two bytes.
func narrow(asn uint32) uint16 {
	if asn > math.MaxUint16 {
		return gobgp.AS_TRANS
	}
	return uint16(asn)
}

func (t *terms) open(restarted bool) *gobgp.BGPMessage {
	var can []gobgp.ParameterCapabilityInterface
	var kept []*gobgp.CapGracefulRestartTuple
	for _, f := range slices.Sorted(maps.Keys(t.hops)) {
		can = append(can, gobgp.NewCapMultiProtocol(f))
		kept = append(kept, gobgp.NewCapGracefulRestartTuple(f, true)) // the kernel forwards without this process
	}
	// Without RFC 8538's flag: by that a router would keep the routes of a dead host too.
	can = append(can, gobgp.NewCapGracefulRestart(restarted, false, uint16(RestartTime/time.Second), kept),
		gobgp.NewCapRouteRefresh(), gobgp.NewCapFourOctetASNumber(t.LocalASN))
	return gobgp.NewBGPOpenMessage(narrow(t.LocalASN), uint16(t.Hold/time.Second), t.ID.String(),
		[]gobgp.OptionParameterInterface{gobgp.NewOptionParameterCapability(can)})
}

// agree keeps of the offer what the router has too.
func (t *terms) agree(m *gobgp.BGPOpen) error {
	if _, err := gobgp.ValidateOpenMsg(m, t.PeerASN, t.LocalASN, t.ID.AsSlice()); err != nil {
		return err
	}
	t.Hold = min(t.Hold, time.Duration(m.HoldTime)*time.Second)
	takes := map[gobgp.RouteFamily]bool{}
	for _, o := range m.OptParams {
		can, ok := o.(*gobgp.OptionParameterCapability)
		if !ok {
			continue
		}
		for _, c := range can.Capability {
			switch c := c.(type) {
			case *gobgp.CapMultiProtocol:
				takes[c.CapValue] = true
			case *gobgp.CapFourOctetASNumber:
				t.wide = true
			}
		}
	}
	if len(takes) == 0 { // BGP as it was before there were families
		takes[gobgp.RF_IPv4_UC] = true
	}
	maps.DeleteFunc(t.hops, func(f gobgp.RouteFamily, _ netip.Addr) bool { return !takes[f] })
	return nil
}

func (t *terms) endOfRoutes() (out []*gobgp.BGPMessage) {
	for f := range t.hops {
		out = append(out, gobgp.NewEndOfRib(f))
	}
	return out
}

type attributes = []gobgp.PathAttributeInterface

func (t *terms) update(a netip.Addr, r Route) *gobgp.BGPMessage {
	all := slices.Concat(attributes{gobgp.NewPathAttributeOrigin(gobgp.BGP_ORIGIN_ATTR_TYPE_IGP)}, t.path(r), communities(r))
	var reached []*gobgp.IPAddrPrefix
	if hop := t.hops[familyOf(a)].String(); a.Is4() {
		all, reached = append(all, gobgp.NewPathAttributeNextHop(hop)), prefix4(a)
	} else {
		all = append(all, gobgp.NewPathAttributeMpReachNLRI(hop, prefix6(a)))
	}
	slices.SortFunc(all, func(a, b gobgp.PathAttributeInterface) int { return cmp.Compare(a.GetType(), b.GetType()) })
	return gobgp.NewBGPUpdateMessage(nil, all, reached)
}

// path is what a router compares routes by. One that stands by has a higher metric within an AS, and a longer path
// between two, where metrics do not count if each node has an AS of its own.
func (t *terms) path(r Route) attributes {
	worse := 0
	if r.Standby {
		worse = 1
	}
	if t.internal() {
		return attributes{gobgp.NewPathAttributeAsPath(nil), gobgp.NewPathAttributeMultiExitDisc(uint32(worse)),
			gobgp.NewPathAttributeLocalPref(*cmp.Or(r.Preference, new(uint32(100))))}
	}
	wide := gobgp.NewAs4PathParam(gobgp.BGP_ASPATH_ATTR_TYPE_SEQ, slices.Repeat([]uint32{t.LocalASN}, 1+worse))
	if t.wide {
		return attributes{gobgp.NewPathAttributeAsPath([]gobgp.AsPathParamInterface{wide})}
	}
	old := gobgp.NewAsPathParam(gobgp.BGP_ASPATH_ATTR_TYPE_SEQ, slices.Repeat([]uint16{narrow(t.LocalASN)}, 1+worse))
	out := attributes{gobgp.NewPathAttributeAsPath([]gobgp.AsPathParamInterface{old})}
	if t.LocalASN > math.MaxUint16 {
		out = append(out, gobgp.NewPathAttributeAs4Path([]*gobgp.As4PathParam{wide}))
	}
	return out
}

func communities(r Route) (out attributes) {
	var small []uint32
	var large []*gobgp.LargeCommunity
	for _, c := range r.Communities {
		switch len(c) {
		case 2:
			small = append(small, c[0]<<16|c[1])
		case 3:
			large = append(large, gobgp.NewLargeCommunity(c[0], c[1], c[2]))
		}
	}
	if len(small) > 0 {
		out = append(out, gobgp.NewPathAttributeCommunities(small))
	}
	if len(large) > 0 {
		out = append(out, gobgp.NewPathAttributeLargeCommunities(large))
	}
	return out
}

func withdrawal(a netip.Addr) *gobgp.BGPMessage {
	if a.Is4() {
		return gobgp.NewBGPUpdateMessage(prefix4(a), nil, nil)
	}
	return gobgp.NewBGPUpdateMessage(nil, attributes{gobgp.NewPathAttributeMpUnreachNLRI(prefix6(a))}, nil)
}

func prefix4(a netip.Addr) []*gobgp.IPAddrPrefix {
	return []*gobgp.IPAddrPrefix{gobgp.NewIPAddrPrefix(32, a.String())}
}

func prefix6(a netip.Addr) []gobgp.AddrPrefixInterface {
	return []gobgp.AddrPrefixInterface{gobgp.NewIPv6AddrPrefix(128, a.String())}
}

// read reads the next message. An update comes empty.
func read(r io.Reader) (body gobgp.BGPBody, err error) {
	b := make([]byte, gobgp.BGP_HEADER_LENGTH)
	if _, err := io.ReadFull(r, b); err != nil {
		return nil, lost(err)
	}
	var h gobgp.BGPHeader
	if bytes.Count(b[:16], []byte{0xff}) != 16 {
		return nil, gobgp.NewMessageError(gobgp.BGP_ERROR_MESSAGE_HEADER_ERROR, gobgp.BGP_ERROR_SUB_CONNECTION_NOT_SYNCHRONIZED, nil, "what answers does not speak BGP: see to address and port")
	}
	if h.DecodeFromBytes(b) != nil || h.Len > gobgp.BGP_MAX_MESSAGE_LENGTH {
		return nil, gobgp.NewMessageError(gobgp.BGP_ERROR_MESSAGE_HEADER_ERROR, gobgp.BGP_ERROR_SUB_BAD_MESSAGE_LENGTH, b[16:18], "the router sent a message of a length that BGP has not")
	}
	b = make([]byte, h.Len-gobgp.BGP_HEADER_LENGTH)
	if _, err := io.ReadFull(r, b); err != nil {
		return nil, lost(err)
	}
	if h.Type == gobgp.BGP_MSG_UPDATE {
		return &gobgp.BGPUpdate{}, nil
	}
	if h.Type == gobgp.BGP_MSG_OPEN {
		return parseOpen(b)
	}
	defer func() { // a length that the library trusts shall cost a session, and not the node's daemon
		if p := recover(); p != nil {
			err = fmt.Errorf("read the router's message: %v", p)
		}
	}()
	m, err := gobgp.ParseBGPBody(&h, b)
	if err != nil {
		return nil, fmt.Errorf("read the router's message: %w", err)
	}
	return m.Body, nil
}
