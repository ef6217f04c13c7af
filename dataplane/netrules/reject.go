package netrules

import "golang.org/x/sys/unix"

// RefuseTCP rejects a TCP packet with a reset.
func RefuseTCP() Match {
	return Match{"reject with tcp reset", func(w *attrEncoder) {
		w.expr("reject", func() { w.u32(unix.NFTA_REJECT_TYPE, unix.NFT_REJECT_TCP_RST) })
	}}
}

// RefusePort rejects a packet with an ICMP port unreachable error.
func RefusePort(f Family) Match {
	code := byte(3) // RFC 792
	if f == IPv6 {
		code = 4 // RFC 4443
	}
	return Match{"reject", func(w *attrEncoder) {
		w.expr("reject", func() {
			w.u32(unix.NFTA_REJECT_TYPE, unix.NFT_REJECT_ICMP_UNREACH)
			w.attr(unix.NFTA_REJECT_ICMP_CODE, []byte{code})
		})
	}}
}
