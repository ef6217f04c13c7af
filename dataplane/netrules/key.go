package netrules

import (
	"fmt"
	"net/netip"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// Field is one component of a Key: a packet field or a generated number.
type Field struct {
	text             string
	typ              Datatype
	typeofExpr       []uint32 // nft's encoding of the expression; see typeof.go
	loadIntoRegister func(w *attrEncoder, reg uint32)
}

// datatypeMark is nft's "mark" type, its only named 32-bit type in host byte order.
const datatypeMark Datatype = 19

func payloadField(text string, typ Datatype, base, offset, size, header, field uint32) Field {
	return Field{text, typ, []uint32{exprPayload, header, field}, func(w *attrEncoder, reg uint32) {
		w.expr("payload", func() {
			w.u32(unix.NFTA_PAYLOAD_DREG, reg)
			w.u32(unix.NFTA_PAYLOAD_BASE, base)
			w.u32(unix.NFTA_PAYLOAD_OFFSET, offset)
			w.u32(unix.NFTA_PAYLOAD_LEN, size)
		})
	}}
}

func metaField(text string, typ Datatype, key uint32) Field {
	return Field{text, typ, []uint32{exprMeta, key}, func(w *attrEncoder, reg uint32) {
		w.expr("meta", func() {
			w.u32(unix.NFTA_META_DREG, reg)
			w.u32(unix.NFTA_META_KEY, key)
		})
	}}
}

// SourceField is the packet's source address.
func SourceField(f Family) Field {
	if f == IPv6 {
		return payloadField("ip6 saddr", TypeIPv6, unix.NFT_PAYLOAD_NETWORK_HEADER, 8, 16, headerIPv6, 8)
	}
	return payloadField("ip saddr", TypeIPv4, unix.NFT_PAYLOAD_NETWORK_HEADER, 12, 4, headerIPv4, 11)
}

// DestinationField is the packet's destination address.
func DestinationField(f Family) Field {
	if f == IPv6 {
		return payloadField("ip6 daddr", TypeIPv6, unix.NFT_PAYLOAD_NETWORK_HEADER, 24, 16, headerIPv6, 9)
	}
	return payloadField("ip daddr", TypeIPv4, unix.NFT_PAYLOAD_NETWORK_HEADER, 16, 4, headerIPv4, 12)
}

// ProtocolField is the packet's transport protocol.
func ProtocolField() Field { return metaField("meta l4proto", TypeProtocol, unix.NFT_META_L4PROTO) }

// PortField is the packet's destination port.
func PortField() Field {
	return payloadField("th dport", TypePort, unix.NFT_PAYLOAD_TRANSPORT_HEADER, 2, 2, headerTransport, 2)
}

// RandomField is a random number in [first, first+n), generated on each evaluation. With n = 1 it is a constant, in the
// only form that nft 1.0 can print within a key.
func RandomField(first, n uint32) Field {
	return Field{fmt.Sprintf("numgen random mod %d offset %d", n, first), datatypeMark, []uint32{exprNumgen, unix.NFT_NG_RANDOM, n, first}, func(w *attrEncoder, reg uint32) {
		w.expr("numgen", func() {
			w.u32(unix.NFTA_NG_DREG, reg)
			w.u32(unix.NFTA_NG_MODULUS, n)
			w.u32(unix.NFTA_NG_TYPE, unix.NFT_NG_RANDOM)
			w.u32(unix.NFTA_NG_OFFSET, first)
		})
	}}
}

// Is matches packets in which the field equals value.
func (f Field) Is(value ...byte) Match {
	return Match{fmt.Sprintf("%s %#x", f.text, value), func(w *attrEncoder) {
		f.loadIntoRegister(w, unix.NFT_REG_1)
		w.cmp(unix.NFT_CMP_EQ, value)
	}}
}

// Key is a concatenation of fields that a rule looks up in a set or map.
type Key []Field

func (k Key) String() string {
	texts := make([]string, len(k))
	for i, f := range k {
		texts[i] = f.text
	}
	return strings.Join(texts, " . ")
}

// datatype returns the nft type of the concatenation and its size in bytes.
func (k Key) datatype() (typ, size uint32) {
	for _, f := range k {
		typ, size = typ<<6|uint32(f.typ), size+f.typ.size()
	}
	return typ, size
}

func (k Key) loadIntoRegisters(w *attrEncoder) {
	reg := uint32(firstRegister32)
	for _, f := range k {
		f.loadIntoRegister(w, reg)
		reg += f.typ.size() / 4
	}
}

// In matches packets whose key is in a set.
func (k Key) In(set string) Match {
	return Match{k.String() + " @" + set, func(w *attrEncoder) {
		k.loadIntoRegisters(w)
		encodeSetLookup(w, set, false, false)
	}}
}

// Dispatch looks the key up in a verdict map and jumps to the resulting chain. The rule does not match if the key is
// missing.
func (k Key) Dispatch(set string) Match {
	return Match{k.String() + " vmap @" + set, func(w *attrEncoder) {
		k.loadIntoRegisters(w)
		encodeSetLookup(w, set, true, false)
	}}
}

// Remember adds the key to a dynamic set with timeout d, or refreshes its timeout. The rule does not match if the set
// is full.
func (k Key) Remember(set string, d time.Duration) Match {
	return Match{fmt.Sprintf("update @%s { %s timeout %s }", set, k, d), func(w *attrEncoder) {
		k.loadIntoRegisters(w)
		w.expr("dynset", func() {
			w.str(unix.NFTA_DYNSET_SET_NAME, set)
			w.u32(unix.NFTA_DYNSET_OP, unix.NFT_DYNSET_OP_UPDATE)
			w.u32(unix.NFTA_DYNSET_SREG_KEY, firstRegister32)
			w.u64(unix.NFTA_DYNSET_TIMEOUT, uint64(d.Milliseconds()))
		})
	}}
}

// Tuple is the key or value of a set element in the kernel's binary format.
type Tuple []byte

// Addr appends an address.
func (t Tuple) Addr(a netip.Addr) Tuple { return append(t, a.AsSlice()...) }

// Protocol appends a protocol's number.
func (t Tuple) Protocol(p uint8) Tuple { return append(t, p, 0, 0, 0) }

// Port appends a port.
func (t Tuple) Port(p uint16) Tuple { return append(t, byte(p>>8), byte(p), 0, 0) }

// Number appends a number in the format of a RandomField.
func (t Tuple) Number(n uint32) Tuple { return nativeEndian.AppendUint32(t, n) }
