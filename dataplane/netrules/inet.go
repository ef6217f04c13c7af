package netrules

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// Inet is the family of a table that sees both IPv4 and IPv6 packets (NFPROTO_INET). A rule in such a table must match
// FamilyIs before it reads an address.
const Inet Family = 1

// FamilyIs matches the packets of one IP family.
func FamilyIs(f Family) Match { return metaField("meta nfproto", 0, unix.NFT_META_NFPROTO).Is(byte(f)) }

// MarkIs matches packets with exactly this mark.
func MarkIs(mark uint32) Match {
	return metaField("meta mark", datatypeMark, unix.NFT_META_MARK).Is(nativeEndian.AppendUint32(nil, mark)...)
}

// SourcePortField is the packet's source port.
func SourcePortField() Field {
	return payloadField("th sport", TypePort, unix.NFT_PAYLOAD_TRANSPORT_HEADER, 0, 2, headerTransport, 1)
}

// ToPortRange matches packets whose destination port is between first and last, inclusive.
func ToPortRange(first, last uint16) Match {
	return Match{fmt.Sprintf("th dport %d-%d", first, last), func(w *attrEncoder) {
		PortField().loadIntoRegister(w, unix.NFT_REG_1)
		w.cmp(unix.NFT_CMP_GTE, []byte{byte(first >> 8), byte(first)})
		w.cmp(unix.NFT_CMP_LTE, []byte{byte(last >> 8), byte(last)})
	}}
}

// TCPFlagsAre matches packets with exactly these TCP flags. The rule must match the protocol first.
func TCPFlagsAre(flags byte) Match {
	return matchBytes("th", unix.NFT_PAYLOAD_TRANSPORT_HEADER, 13, []byte{flags})
}

// NotIn matches packets whose key is not in a set.
func (k Key) NotIn(set string) Match {
	return Match{k.String() + " != @" + set, func(w *attrEncoder) {
		k.loadIntoRegisters(w)
		encodeSetLookup(w, set, false, true)
	}}
}
