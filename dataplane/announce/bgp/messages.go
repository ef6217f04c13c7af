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

	gobgp "github.com/osrg/gobgp/v4/pkg/packet/bgp"
)

// sessionParams holds the parameters of one connection: first the local offer, then the negotiated result.
type sessionParams struct {
	Peering
	nextHops    map[gobgp.Family]netip.Addr // this host's next hop for each advertised address family
	fourByteASN bool                        // the router supports four-byte AS numbers
}

func familyOf(a netip.Addr) gobgp.Family {
	if a.Is6() {
		return gobgp.RF_IPv6_UC
	}
	return gobgp.RF_IPv4_UC
}

func (t *sessionParams) initLocalOffer(local netip.Addr) {
	t.nextHops = map[gobgp.Family]netip.Addr{familyOf(local): local}
	if t.OtherHop.IsValid() {
		hop := t.OtherHop
		if !t.Multihop {
			hop = otherFamilyNextHop(local, hop, interfaceAddrs())
		}
		t.nextHops[familyOf(hop)] = hop
	}
}

// twoByteASN returns the value for a two-byte AS field: AS_TRANS if asn does not fit.
func twoByteASN(asn uint32) uint16 {
	if asn > math.MaxUint16 {
		return gobgp.AS_TRANS
	}
	return uint16(asn)
}

func (t *sessionParams) openMessage(restarted bool) (*gobgp.BGPMessage, error) {
	var capabilities []gobgp.ParameterCapabilityInterface
	var preserved []*gobgp.CapGracefulRestartTuple
	for _, f := range slices.Sorted(maps.Keys(t.nextHops)) {
		capabilities = append(capabilities, gobgp.NewCapMultiProtocol(f))
		preserved = append(preserved, gobgp.NewCapGracefulRestartTuple(f, true)) // The kernel keeps forwarding during a restart.
	}
	// The notification flag of RFC 8538 is off, because it would make the router keep the routes of a dead host too.
	capabilities = append(capabilities, gobgp.NewCapGracefulRestart(restarted, false, uint16(RestartTime/time.Second), preserved),
		gobgp.NewCapRouteRefresh(), gobgp.NewCapFourOctetASNumber(t.LocalASN))
	return gobgp.NewBGPOpenMessage(twoByteASN(t.LocalASN), uint16(t.Hold/time.Second), t.ID,
		[]gobgp.OptionParameterInterface{gobgp.NewOptionParameterCapability(capabilities)})
}

// negotiate validates the router's OPEN and reduces the offer to what both sides support.
func (t *sessionParams) negotiate(m *gobgp.BGPOpen) error {
	if _, err := gobgp.ValidateOpenMsg(m, t.PeerASN, t.LocalASN, t.ID); err != nil {
		return err
	}
	t.Hold = min(t.Hold, time.Duration(m.HoldTime)*time.Second)
	supported := map[gobgp.Family]bool{}
	for _, o := range m.OptParams {
		capabilities, ok := o.(*gobgp.OptionParameterCapability)
		if !ok {
			continue
		}
		for _, c := range capabilities.Capability {
			switch c := c.(type) {
			case *gobgp.CapMultiProtocol:
				supported[c.CapValue] = true
			case *gobgp.CapFourOctetASNumber:
				t.fourByteASN = true
			}
		}
	}
	if len(supported) == 0 { // A router without multiprotocol extensions supports only IPv4.
		supported[gobgp.RF_IPv4_UC] = true
	}
	maps.DeleteFunc(t.nextHops, func(f gobgp.Family, _ netip.Addr) bool { return !supported[f] })
	return nil
}

func (t *sessionParams) endOfRIB() (out []*gobgp.BGPMessage) {
	for f := range t.nextHops {
		out = append(out, gobgp.NewEndOfRib(f))
	}
	return out
}

type attributes = []gobgp.PathAttributeInterface

func (t *sessionParams) updateMessage(a netip.Addr, r Route) (*gobgp.BGPMessage, error) {
	nlri, err := hostPrefix(a)
	if err != nil {
		return nil, err
	}
	var nextHop gobgp.PathAttributeInterface
	if hop := t.nextHops[familyOf(a)]; a.Is4() {
		nextHop, err = gobgp.NewPathAttributeNextHop(hop)
	} else {
		nextHop, err = gobgp.NewPathAttributeMpReachNLRI(gobgp.RF_IPv6_UC, nlri, hop)
		nlri = nil // The attribute has the prefix.
	}
	if err != nil {
		return nil, err
	}
	all := slices.Concat(attributes{gobgp.NewPathAttributeOrigin(gobgp.BGP_ORIGIN_ATTR_TYPE_IGP), nextHop}, t.pathAttributes(r), communityAttributes(r))
	slices.SortFunc(all, func(a, b gobgp.PathAttributeInterface) int { return cmp.Compare(a.GetType(), b.GetType()) })
	return gobgp.NewBGPUpdateMessage(nil, all, nlri), nil
}

// pathAttributes returns the attributes for best-path selection. A standby route has a higher MED in iBGP. In eBGP it
// has a longer AS path instead, because MEDs are not compared if each node has its own AS.
func (t *sessionParams) pathAttributes(r Route) attributes {
	penalty := 0
	if r.Standby {
		penalty = 1
	}
	if t.isIBGP() {
		return attributes{gobgp.NewPathAttributeAsPath(nil), gobgp.NewPathAttributeMultiExitDisc(uint32(penalty)),
			gobgp.NewPathAttributeLocalPref(*cmp.Or(r.Preference, new(uint32(100))))}
	}
	as4Path := gobgp.NewAs4PathParam(gobgp.BGP_ASPATH_ATTR_TYPE_SEQ, slices.Repeat([]uint32{t.LocalASN}, 1+penalty))
	if t.fourByteASN {
		return attributes{gobgp.NewPathAttributeAsPath([]gobgp.AsPathParamInterface{as4Path})}
	}
	as2Path := gobgp.NewAsPathParam(gobgp.BGP_ASPATH_ATTR_TYPE_SEQ, slices.Repeat([]uint16{twoByteASN(t.LocalASN)}, 1+penalty))
	out := attributes{gobgp.NewPathAttributeAsPath([]gobgp.AsPathParamInterface{as2Path})}
	if t.LocalASN > math.MaxUint16 {
		out = append(out, gobgp.NewPathAttributeAs4Path([]*gobgp.As4PathParam{as4Path}))
	}
	return out
}

func communityAttributes(r Route) (out attributes) {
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

func withdrawalMessage(a netip.Addr) (*gobgp.BGPMessage, error) {
	nlri, err := hostPrefix(a)
	if err != nil {
		return nil, err
	}
	if a.Is4() {
		return gobgp.NewBGPUpdateMessage(nlri, nil, nil), nil
	}
	unreachable, err := gobgp.NewPathAttributeMpUnreachNLRI(gobgp.RF_IPv6_UC, nlri)
	if err != nil {
		return nil, err
	}
	return gobgp.NewBGPUpdateMessage(nil, attributes{unreachable}, nil), nil
}

func hostPrefix(a netip.Addr) ([]gobgp.PathNLRI, error) {
	prefix, err := gobgp.NewIPAddrPrefix(netip.PrefixFrom(a, a.BitLen()))
	if err != nil {
		return nil, err
	}
	return []gobgp.PathNLRI{{NLRI: prefix}}, nil
}

// readMessage reads the next message. An UPDATE is not parsed and is returned empty.
func readMessage(r io.Reader) (body gobgp.BGPBody, err error) {
	b := make([]byte, gobgp.BGP_HEADER_LENGTH)
	if _, err := io.ReadFull(r, b); err != nil {
		return nil, connectionLostError(err)
	}
	var h gobgp.BGPHeader
	if bytes.Count(b[:16], []byte{0xff}) != 16 {
		return nil, gobgp.NewMessageError(gobgp.BGP_ERROR_MESSAGE_HEADER_ERROR, gobgp.BGP_ERROR_SUB_CONNECTION_NOT_SYNCHRONIZED, nil, "the remote end does not speak BGP: check the address and port")
	}
	if h.DecodeFromBytes(b) != nil || h.Len > gobgp.BGP_MAX_MESSAGE_LENGTH {
		return nil, gobgp.NewMessageError(gobgp.BGP_ERROR_MESSAGE_HEADER_ERROR, gobgp.BGP_ERROR_SUB_BAD_MESSAGE_LENGTH, b[16:18], "the router sent a message with an invalid length")
	}
	b = make([]byte, h.Len-gobgp.BGP_HEADER_LENGTH)
	if _, err := io.ReadFull(r, b); err != nil {
		return nil, connectionLostError(err)
	}
	if h.Type == gobgp.BGP_MSG_UPDATE {
		return &gobgp.BGPUpdate{}, nil
	}
	if h.Type == gobgp.BGP_MSG_OPEN {
		return parseOpen(b)
	}
	defer func() { // The library may panic on a bad length field. That must end the session, not noded.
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
