package netrules

import "golang.org/x/sys/unix"

// AcrossBridge matches packets forwarded between two ports of a bridge. IP rules see such packets only if
// net.bridge.bridge-nf-call-iptables (or -ip6tables) is enabled.
func AcrossBridge(name string) Match {
	return Match{"iifname " + name + " oifname " + name, func(w *attrEncoder) {
		matchInterface(w, unix.NFT_META_IIFNAME, name)
		matchInterface(w, unix.NFT_META_OIFNAME, name)
	}}
}

// FromBridge matches packets that arrived on a port of a bridge.
func FromBridge(name string) Match {
	return Match{"iifname " + name, func(w *attrEncoder) { matchInterface(w, unix.NFT_META_IIFNAME, name) }}
}

func matchInterface(w *attrEncoder, key uint32, name string) {
	w.expr("meta", func() {
		w.u32(unix.NFTA_META_DREG, unix.NFT_REG_1)
		w.u32(unix.NFTA_META_KEY, key)
	})
	padded := make([]byte, unix.IFNAMSIZ)
	copy(padded, name)
	w.cmp(unix.NFT_CMP_EQ, padded)
}

// NeighbourDiscovery matches IPv6 neighbor solicitations and advertisements that have not crossed a router (RFC 4861,
// 7.1).
func NeighbourDiscovery() Match {
	return Match{"icmpv6 type 135-136 ip6 hoplimit 255", func(w *attrEncoder) {
		byteAt := func(header, offset uint32) {
			w.expr("payload", func() {
				w.u32(unix.NFTA_PAYLOAD_DREG, unix.NFT_REG_1)
				w.u32(unix.NFTA_PAYLOAD_BASE, header)
				w.u32(unix.NFTA_PAYLOAD_OFFSET, offset)
				w.u32(unix.NFTA_PAYLOAD_LEN, 1)
			})
		}
		w.expr("meta", func() {
			w.u32(unix.NFTA_META_DREG, unix.NFT_REG_1)
			w.u32(unix.NFTA_META_KEY, unix.NFT_META_L4PROTO)
		})
		w.cmp(unix.NFT_CMP_EQ, []byte{unix.IPPROTO_ICMPV6})
		byteAt(unix.NFT_PAYLOAD_TRANSPORT_HEADER, 0)
		w.cmp(unix.NFT_CMP_GTE, []byte{135})
		w.cmp(unix.NFT_CMP_LTE, []byte{136})
		byteAt(unix.NFT_PAYLOAD_NETWORK_HEADER, 7)
		w.cmp(unix.NFT_CMP_EQ, []byte{255})
	}}
}

// AddrNotIn matches packets whose source address (or destination address, if dst is true) is not in a set.
func AddrNotIn(f Family, dst bool, set string) Match {
	name := " saddr"
	if dst {
		name = " daddr"
	}
	return Match{f.nftName() + name + " != @" + set, func(w *attrEncoder) {
		loadAddr(w, f, dst)
		encodeSetLookup(w, set, false, true)
	}}
}
