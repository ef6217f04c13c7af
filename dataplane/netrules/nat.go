package netrules

import (
	"fmt"
	"net/netip"

	"golang.org/x/sys/unix"
)

// encodeDNAT rewrites the destination to the address in the first register and, if port is true, to the port in the register
// after the address.
func (w *attrEncoder) encodeDNAT(f Family, port bool) {
	w.expr("nat", func() {
		w.u32(unix.NFTA_NAT_TYPE, unix.NFT_NAT_DNAT)
		w.u32(unix.NFTA_NAT_FAMILY, uint32(f))
		w.u32(unix.NFTA_NAT_REG_ADDR_MIN, firstRegister32)
		if port {
			w.u32(unix.NFTA_NAT_REG_PROTO_MIN, firstRegister32+f.addrLen()/4)
		}
	})
}

// TranslateBy looks the key up in a map and DNATs the connection to the resulting address and port. The rule does not
// match if the key is missing.
func TranslateBy(f Family, k Key, set string) Match {
	return Match{"dnat to " + k.String() + " map @" + set, func(w *attrEncoder) {
		k.loadIntoRegisters(w)
		w.expr("lookup", func() {
			w.str(unix.NFTA_LOOKUP_SET, set)
			w.u32(unix.NFTA_LOOKUP_SREG, firstRegister32)
			w.u32(unix.NFTA_LOOKUP_DREG, firstRegister32)
		})
		w.encodeDNAT(f, true)
	}}
}

// TranslateTo DNATs the connection to an address and port.
func TranslateTo(f Family, to netip.AddrPort) Match {
	return Match{"dnat to " + to.String(), func(w *attrEncoder) {
		w.loadImmediate(firstRegister32, to.Addr().AsSlice())
		w.loadImmediate(firstRegister32+f.addrLen()/4, Tuple{}.Port(to.Port())[:2])
		w.encodeDNAT(f, true)
	}}
}

// KeepDestination DNATs the connection to its own destination. Unlike an accept, this prevents DNAT by later tables.
func KeepDestination(f Family) Match {
	return Match{"dnat to " + f.nftName() + " daddr", func(w *attrEncoder) {
		DestinationField(f).loadIntoRegister(w, firstRegister32)
		w.encodeDNAT(f, false)
	}}
}

// matchAnyBit matches if any of the bits is set in the first register.
func (w *attrEncoder) matchAnyBit(bits uint32) {
	w.bitwiseAnd(unix.NFT_REG_1, nativeEndian.AppendUint32(nil, bits))
	w.cmp(unix.NFT_CMP_NEQ, make([]byte, 4))
}

// FlowState matches packets in one of these conntrack states. It does not support Translated; use FlowTranslated.
func FlowState(s CTState) Match {
	return Match{fmt.Sprintf("ct state %#x", uint16(s)), func(w *attrEncoder) {
		loadConntrackKey(w, ctState, unix.NFT_REG_1, -1)
		w.matchAnyBit(uint32(s))
	}}
}

// FlowTranslated matches connections whose destination was translated.
func FlowTranslated() Match {
	return Match{"ct status dnat", func(w *attrEncoder) {
		const translated = 1 << 5 // IPS_DST_NAT
		loadConntrackKey(w, unix.NFT_CT_STATUS, unix.NFT_REG_1, -1)
		w.matchAnyBit(translated)
	}}
}

var markField = metaField("meta mark", datatypeMark, unix.NFT_META_MARK)

// HasMark matches packets whose mark has one of the bits.
func HasMark(bits uint32) Match {
	return Match{fmt.Sprintf("meta mark & %#x != 0", bits), func(w *attrEncoder) {
		markField.loadIntoRegister(w, unix.NFT_REG_1)
		w.matchAnyBit(bits)
	}}
}

// ChangeMark sets the bits of the packet mark that mask selects to value.
func ChangeMark(mask, value uint32) Match {
	return Match{fmt.Sprintf("meta mark set meta mark & %#x ^ %#x", ^mask, value), func(w *attrEncoder) {
		markField.loadIntoRegister(w, unix.NFT_REG_1)
		w.expr("bitwise", func() {
			w.u32(unix.NFTA_BITWISE_SREG, unix.NFT_REG_1)
			w.u32(unix.NFTA_BITWISE_DREG, unix.NFT_REG_1)
			w.u32(unix.NFTA_BITWISE_LEN, 4)
			w.dataValueAttr(unix.NFTA_BITWISE_MASK, nativeEndian.AppendUint32(nil, ^mask))
			w.dataValueAttr(unix.NFTA_BITWISE_XOR, nativeEndian.AppendUint32(nil, value))
		})
		w.expr("meta", func() {
			w.u32(unix.NFTA_META_KEY, unix.NFT_META_MARK)
			w.u32(unix.NFTA_META_SREG, unix.NFT_REG_1)
		})
	}}
}

// dataValueAttr appends a nested NFTA_DATA_VALUE attribute.
func (w *attrEncoder) dataValueAttr(typ uint16, data []byte) {
	end := w.beginNested(typ)
	w.attr(unix.NFTA_DATA_VALUE, data)
	end()
}
