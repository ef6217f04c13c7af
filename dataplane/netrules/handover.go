package netrules

import (
	"fmt"
	"net/netip"

	"golang.org/x/sys/unix"
)

// HookPrerouting is the hook for incoming packets. Priority -150 runs after connection tracking and before DNAT.
const HookPrerouting = 0

// MidstreamTCP matches TCP packets to an address that belong to a connection whose handshake this host did not see. It
// requires nf_conntrack_tcp_loose, which is on by default.
func MidstreamTCP(to netip.Addr) Match {
	f := IPv4
	if to.Is6() {
		f = IPv6
	}
	return Match{fmt.Sprintf("%s daddr %s tcp flags & syn == 0 ct state new", f.nftName(), to), func(w *attrEncoder) {
		w.matchAddr(f, true, netip.PrefixFrom(to, to.BitLen()), false)
		w.expr("meta", func() {
			w.u32(unix.NFTA_META_DREG, unix.NFT_REG_1)
			w.u32(unix.NFTA_META_KEY, unix.NFT_META_L4PROTO)
		})
		w.cmp(unix.NFT_CMP_EQ, []byte{unix.IPPROTO_TCP})
		w.expr("payload", func() {
			w.u32(unix.NFTA_PAYLOAD_DREG, unix.NFT_REG_1)
			w.u32(unix.NFTA_PAYLOAD_BASE, unix.NFT_PAYLOAD_TRANSPORT_HEADER)
			w.u32(unix.NFTA_PAYLOAD_OFFSET, 13)
			w.u32(unix.NFTA_PAYLOAD_LEN, 1)
		})
		const syn, stateNew = 2, 8
		w.bitwiseAnd(unix.NFT_REG_1, []byte{syn})
		w.cmp(unix.NFT_CMP_EQ, []byte{0})
		loadConntrackKey(w, ctState, unix.NFT_REG_1, -1)
		w.bitwiseAnd(unix.NFT_REG_1, nativeEndian.AppendUint32(nil, stateNew))
		w.cmp(unix.NFT_CMP_NEQ, make([]byte, 4))
	}}
}

// bitwiseAnd appends an expression that ANDs a register with mask.
func (w *attrEncoder) bitwiseAnd(reg uint32, mask []byte) {
	w.expr("bitwise", func() {
		w.u32(unix.NFTA_BITWISE_SREG, reg)
		w.u32(unix.NFTA_BITWISE_DREG, reg)
		w.u32(unix.NFTA_BITWISE_LEN, uint32(len(mask)))
		end := w.beginNested(unix.NFTA_BITWISE_MASK)
		w.attr(unix.NFTA_DATA_VALUE, mask)
		end()
		end = w.beginNested(unix.NFTA_BITWISE_XOR)
		w.attr(unix.NFTA_DATA_VALUE, make([]byte, len(mask)))
		end()
	})
}

// CopyTo sends an unmodified copy of the packet to another host on the same L2 network. link is the interface index.
func CopyTo(machine netip.Addr, link int) Match {
	return Match{fmt.Sprintf("dup to %s device %d", machine, link), func(w *attrEncoder) {
		const addrReg, deviceReg = 1, 2 // NFTA_DUP_SREG_ADDR, NFTA_DUP_SREG_DEV
		dev := uint32(firstRegister32 + machine.BitLen()/32)
		w.loadImmediate(firstRegister32, machine.AsSlice())
		w.loadImmediate(dev, nativeEndian.AppendUint32(nil, uint32(link)))
		w.expr("dup", func() {
			w.u32(addrReg, firstRegister32)
			w.u32(deviceReg, dev)
		})
	}}
}

// loadImmediate puts a constant into a register.
func (w *attrEncoder) loadImmediate(reg uint32, data []byte) {
	w.expr("immediate", func() {
		w.u32(unix.NFTA_IMMEDIATE_DREG, reg)
		end := w.beginNested(unix.NFTA_IMMEDIATE_DATA)
		w.attr(unix.NFTA_DATA_VALUE, data)
		end()
	})
}
