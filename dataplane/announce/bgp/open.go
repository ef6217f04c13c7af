package bgp

import (
	"encoding/binary"
	"net/netip"

	gobgp "github.com/osrg/gobgp/v4/pkg/packet/bgp"
)

// extendedParameters, as the type of the first optional parameter, announces lengths of two bytes (RFC 9072).
const extendedParameters = 255

func malformedOpen() error {
	return gobgp.NewMessageError(gobgp.BGP_ERROR_OPEN_MESSAGE_ERROR, 0, nil, "cannot read the router's message: the lengths in its OPEN do not add up")
}

// parseOpen parses the body of an OPEN message and keeps only the capabilities that this package uses. All others must
// be ignored (RFC 5492 section 3), whereas gobgp silently stops at the first one that it cannot parse.
func parseOpen(b []byte) (gobgp.BGPBody, error) {
	if len(b) < 10 {
		return nil, malformedOpen()
	}
	m := &gobgp.BGPOpen{Version: b[0], MyAS: binary.BigEndian.Uint16(b[1:]), HoldTime: binary.BigEndian.Uint16(b[3:]), ID: netip.AddrFrom4([4]byte(b[5:9]))}
	length, parameters, width := int(b[9]), b[10:], 1
	if length > 0 && len(parameters) >= 3 && parameters[0] == extendedParameters {
		length, parameters, width = int(binary.BigEndian.Uint16(parameters[1:])), parameters[3:], 2
	}
	if length > len(parameters) {
		return nil, malformedOpen()
	}
	var known []gobgp.ParameterCapabilityInterface
	ok := eachTLV(parameters[:length], width, func(kind byte, capabilities []byte) bool {
		return kind != gobgp.BGP_OPT_CAPABILITY || eachTLV(capabilities, 1, func(code byte, v []byte) bool {
			switch gobgp.BGPCapabilityCode(code) {
			case gobgp.BGP_CAP_MULTIPROTOCOL:
				if len(v) != 4 {
					return false
				}
				known = append(known, gobgp.NewCapMultiProtocol(gobgp.NewFamily(binary.BigEndian.Uint16(v), v[3])))
			case gobgp.BGP_CAP_FOUR_OCTET_AS_NUMBER:
				if len(v) != 4 {
					return false
				}
				known = append(known, gobgp.NewCapFourOctetASNumber(binary.BigEndian.Uint32(v)))
			}
			return true
		})
	})
	if !ok {
		return nil, malformedOpen()
	}
	m.OptParams = []gobgp.OptionParameterInterface{gobgp.NewOptionParameterCapability(known)}
	return m, nil
}

// eachTLV visits items that consist of a type byte, a length of width bytes and a value. It returns false if an item is
// cut short or visit returns false.
func eachTLV(b []byte, width int, visit func(kind byte, value []byte) bool) bool {
	for len(b) > 0 {
		if len(b) < 1+width {
			return false
		}
		kind, length := b[0], int(b[1])
		if width == 2 {
			length = int(binary.BigEndian.Uint16(b[1:]))
		}
		if b = b[1+width:]; length > len(b) || !visit(kind, b[:length]) {
			return false
		}
		b = b[length:]
	}
	return true
}
