package netrules

import (
	"encoding/binary"
	"fmt"

	"golang.org/x/sys/unix"
)

// Bridge is the family of a Table that filters the frames of bridge ports (NFPROTO_BRIDGE). Its hooks have the same
// numbers as those of the IP families.
const Bridge Family = 7

// TypeInterface is the type of an interface name in a key. InterfaceKey encodes its values.
const TypeInterface Datatype = 41

// InterfaceKey returns the set element for an interface name.
func InterfaceKey(name string) string {
	padded := make([]byte, unix.IFNAMSIZ)
	copy(padded, name)
	return string(padded)
}

// InputInterfaceField is the name of the interface on which a packet arrived. In the Bridge family, that is the port.
func InputInterfaceField() Field { return metaField("iifname", TypeInterface, unix.NFT_META_IIFNAME) }

// FromInterface matches packets that arrived on an interface.
func FromInterface(name string) Match { return FromBridge(name) }

// ToInterface matches packets that leave by an interface.
func ToInterface(name string) Match {
	return Match{"oifname " + name, func(w *attrEncoder) { matchInterface(w, unix.NFT_META_OIFNAME, name) }}
}

// EthernetBytes matches frames that have value, of at most 16 bytes, at a byte offset of the Ethernet header. It sees a
// VLAN tag as it was sent, even if the kernel has moved the tag out of the frame.
func EthernetBytes(offset uint32, value ...byte) Match {
	return matchBytes("ll", unix.NFT_PAYLOAD_LL_HEADER, offset, value)
}

// NetworkBytes matches packets that have value, of at most 16 bytes, at a byte offset from the IP or ARP header.
func NetworkBytes(offset uint32, value ...byte) Match {
	return matchBytes("nh", unix.NFT_PAYLOAD_NETWORK_HEADER, offset, value)
}

func matchBytes(header string, base, offset uint32, value []byte) Match {
	return payloadField(fmt.Sprintf("@%s,%d,%d", header, 8*offset, 8*len(value)), 0, base, offset, uint32(len(value)), 0, 0).Is(value...)
}

// OriginalPortIsNot matches tracked connections whose destination port before any translation differs from port.
func OriginalPortIsNot(port uint16) Match {
	return Match{fmt.Sprintf("ct original proto-dst != %d", port), func(w *attrEncoder) {
		loadConntrackKey(w, unix.NFT_CT_PROTO_DST, unix.NFT_REG_1, int(Original))
		w.cmp(unix.NFT_CMP_NEQ, binary.BigEndian.AppendUint16(nil, port))
	}}
}

// OriginalDestinationNotIn matches tracked connections whose destination address before any translation is not in a set.
func OriginalDestinationNotIn(f Family, set string) Match {
	key := uint32(unix.NFT_CT_DST_IP)
	if f == IPv6 {
		key = unix.NFT_CT_DST_IP6
	}
	return Match{fmt.Sprintf("ct original %s daddr != @%s", f.nftName(), set), func(w *attrEncoder) {
		loadConntrackKey(w, key, firstRegister32, int(Original))
		encodeSetLookup(w, set, false, true)
	}}
}

// SourcePortIs matches TCP, UDP and SCTP packets with this source port. The rule must match the protocol first.
func SourcePortIs(port uint16) Match {
	return matchBytes("th", unix.NFT_PAYLOAD_TRANSPORT_HEADER, 0, binary.BigEndian.AppendUint16(nil, port))
}

// SourceTranslated matches connections whose source was translated, for example by masquerading.
func SourceTranslated() Match {
	return Match{"ct status snat", func(w *attrEncoder) {
		const translated = 1 << 4 // IPS_SRC_NAT
		loadConntrackKey(w, unix.NFT_CT_STATUS, unix.NFT_REG_1, -1)
		w.matchAnyBit(translated)
	}}
}
