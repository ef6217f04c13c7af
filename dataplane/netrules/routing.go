package netrules

import (
	"fmt"
	"net/netip"

	"golang.org/x/sys/unix"
)

// Outside matches packets whose destination is not in a prefix.
func Outside(f Family, p netip.Prefix) Match {
	return Match{f.nftName() + " daddr != " + p.Masked().String(), func(w *attrEncoder) { w.matchAddr(f, true, p, true) }}
}

// ICMPv6From matches ICMPv6 messages of a type that arrive on an interface or one of its bridge ports.
func ICMPv6From(link string, typ uint8) Match {
	return Match{fmt.Sprintf("iifname %s icmpv6 type %d", link, typ), func(w *attrEncoder) {
		matchMeta := func(key uint32, value []byte) {
			w.expr("meta", func() {
				w.u32(unix.NFTA_META_DREG, unix.NFT_REG_1)
				w.u32(unix.NFTA_META_KEY, key)
			})
			w.cmp(unix.NFT_CMP_EQ, value)
		}
		matchMeta(unix.NFT_META_L4PROTO, []byte{unix.IPPROTO_ICMPV6})
		matchMeta(unix.NFT_META_IIFNAME, append([]byte(link), make([]byte, unix.IFNAMSIZ-len(link))...))
		w.expr("payload", func() {
			w.u32(unix.NFTA_PAYLOAD_DREG, unix.NFT_REG_1)
			w.u32(unix.NFTA_PAYLOAD_BASE, unix.NFT_PAYLOAD_TRANSPORT_HEADER)
			w.u32(unix.NFTA_PAYLOAD_OFFSET, 0)
			w.u32(unix.NFTA_PAYLOAD_LEN, 1)
		})
		w.cmp(unix.NFT_CMP_EQ, []byte{typ})
	}}
}
