package netrules

import (
	"fmt"
	"net/netip"

	"golang.org/x/sys/unix"
)

// Match is one condition or statement of a rule in a Table. If a value that it needs cannot be loaded for a packet, the
// rule does not match.
type Match struct {
	text   string
	encode func(*attrEncoder)
}

// String returns the match in approximate nft syntax.
func (m Match) String() string { return m.text }

// firstRegister32 is NFT_REG32_00, the first of the consecutively numbered 32-bit registers.
const firstRegister32 = 8

// The keys of connection tracking that rules read (enum nft_ct_keys).
const (
	ctState    = 0
	ctProtocol = 10
	ctSource   = 19 // NFT_CT_SRC_IP; add 2 for NFT_CT_SRC_IP6
	ctPort     = 11 // NFT_CT_PROTO_SRC
)

// Direction is a side of a tracked connection.
type Direction uint8

// The directions of enum ip_conntrack_dir.
const (
	Original Direction = 0 // client to server, before DNAT
	Reply    Direction = 1 // server to client; the source is the real server, after DNAT
)

func loadConntrackKey(w *attrEncoder, key, reg uint32, dir int) {
	w.expr("ct", func() {
		w.u32(unix.NFTA_CT_DREG, reg)
		w.u32(unix.NFTA_CT_KEY, key)
		if dir >= 0 {
			w.attr(unix.NFTA_CT_DIRECTION, []byte{byte(dir)})
		}
	})
}

func loadConntrackAddr(w *attrEncoder, f Family, d Direction, reg uint32) {
	key := uint32(ctSource)
	if f == IPv6 {
		key += 2
	}
	loadConntrackKey(w, key, reg, int(d))
}

func (f Family) nftName() string {
	if f == Inet {
		return "inet"
	}
	if f == Bridge {
		return "bridge"
	}
	if f == IPv6 {
		return "ip6"
	}
	return "ip"
}

// addrLen returns the length of an address in bytes.
func (f Family) addrLen() uint32 {
	if f == IPv6 {
		return 16
	}
	return 4
}

func encodeSetLookup(w *attrEncoder, set string, verdict, not bool) {
	w.expr("lookup", func() {
		w.str(unix.NFTA_LOOKUP_SET, set)
		w.u32(unix.NFTA_LOOKUP_SREG, firstRegister32)
		if verdict {
			w.u32(unix.NFTA_LOOKUP_DREG, unix.NFT_REG_VERDICT)
		}
		if not {
			w.u32(unix.NFTA_LOOKUP_FLAGS, unix.NFT_LOOKUP_F_INV)
		}
	})
}

// FlowSourceIn matches connections whose source address in direction d is in a set.
func FlowSourceIn(f Family, d Direction, set string) Match {
	return Match{fmt.Sprintf("ct %s %s saddr @%s", directionName(d), f.nftName(), set), func(w *attrEncoder) {
		loadConntrackAddr(w, f, d, firstRegister32)
		encodeSetLookup(w, set, false, false)
	}}
}

// FlowSourceMap looks up the connection's source address in direction d in a verdict map. The rule does not match if
// the address is missing.
func FlowSourceMap(f Family, d Direction, set string) Match {
	return Match{fmt.Sprintf("ct %s %s saddr vmap @%s", directionName(d), f.nftName(), set), func(w *attrEncoder) {
		loadConntrackAddr(w, f, d, firstRegister32)
		encodeSetLookup(w, set, true, false)
	}}
}

// FlowEndsIn matches connections whose pair of client address and server address (after DNAT) is in a set.
func FlowEndsIn(f Family, set string) Match {
	return Match{fmt.Sprintf("ct original %s saddr . ct reply %s saddr @%s", f.nftName(), f.nftName(), set), func(w *attrEncoder) {
		loadConntrackAddr(w, f, Original, firstRegister32)
		loadConntrackAddr(w, f, Reply, firstRegister32+f.addrLen()/4)
		encodeSetLookup(w, set, false, false)
	}}
}

// ServedAtIn matches connections whose tuple of server address, protocol and port (after DNAT) is in a set.
func ServedAtIn(f Family, set string) Match {
	return Match{fmt.Sprintf("ct reply %s saddr . ct protocol . ct reply proto-src @%s", f.nftName(), set), func(w *attrEncoder) {
		loadConntrackAddr(w, f, Reply, firstRegister32)
		loadConntrackKey(w, ctProtocol, firstRegister32+f.addrLen()/4, int(Original))
		loadConntrackKey(w, ctPort, firstRegister32+f.addrLen()/4+1, int(Reply))
		encodeSetLookup(w, set, false, false)
	}}
}

// FlowProtocol matches connections of a protocol. An ICMP error counts as part of the connection that caused it.
func FlowProtocol(p uint8) Match {
	return Match{"ct protocol " + protoName(p), func(w *attrEncoder) {
		loadConntrackKey(w, ctProtocol, unix.NFT_REG_1, int(Original))
		w.cmp(unix.NFT_CMP_EQ, []byte{p})
	}}
}

// ServedPort matches connections whose server port (after DNAT) is between first and last, inclusive.
func ServedPort(first, last uint16) Match {
	text := fmt.Sprintf("ct reply proto-src %d", first)
	if last != first {
		text += fmt.Sprintf("-%d", last)
	}
	return Match{text, func(w *attrEncoder) {
		loadConntrackKey(w, ctPort, unix.NFT_REG_1, int(Reply))
		if first == last {
			w.cmp(unix.NFT_CMP_EQ, []byte{byte(first >> 8), byte(first)})
			return
		}
		w.cmp(unix.NFT_CMP_GTE, []byte{byte(first >> 8), byte(first)})
		w.cmp(unix.NFT_CMP_LTE, []byte{byte(last >> 8), byte(last)})
	}}
}

// Untracked matches packets whose conntrack state is invalid or untracked.
func Untracked() Match {
	return Match{"ct state invalid,untracked", func(w *attrEncoder) {
		loadConntrackKey(w, ctState, unix.NFT_REG_1, -1)
		w.expr("bitwise", func() {
			w.u32(unix.NFTA_BITWISE_SREG, unix.NFT_REG_1)
			w.u32(unix.NFTA_BITWISE_DREG, unix.NFT_REG_1)
			w.u32(unix.NFTA_BITWISE_LEN, 4)
			end := w.beginNested(unix.NFTA_BITWISE_MASK)
			w.attr(unix.NFTA_DATA_VALUE, nativeEndian.AppendUint32(nil, 1|1<<6))
			end()
			end = w.beginNested(unix.NFTA_BITWISE_XOR)
			w.attr(unix.NFTA_DATA_VALUE, make([]byte, 4))
			end()
		})
		w.cmp(unix.NFT_CMP_NEQ, make([]byte, 4))
	}}
}

// AddrMap looks up the packet's source address (or destination address, if dst is true) in a verdict map.
func AddrMap(f Family, dst bool, set string) Match {
	name := "saddr"
	if dst {
		name = "daddr"
	}
	return Match{fmt.Sprintf("%s %s vmap @%s", f.nftName(), name, set), func(w *attrEncoder) {
		loadAddr(w, f, dst)
		encodeSetLookup(w, set, true, false)
	}}
}

func loadAddr(w *attrEncoder, f Family, dst bool) {
	off := uint32(12)
	if f == IPv6 {
		off = 8
	}
	if dst {
		off += f.addrLen()
	}
	w.expr("payload", func() {
		w.u32(unix.NFTA_PAYLOAD_DREG, firstRegister32)
		w.u32(unix.NFTA_PAYLOAD_BASE, unix.NFT_PAYLOAD_NETWORK_HEADER)
		w.u32(unix.NFTA_PAYLOAD_OFFSET, off)
		w.u32(unix.NFTA_PAYLOAD_LEN, f.addrLen())
	})
}

// From matches packets whose source is in a prefix.
func From(f Family, p netip.Prefix) Match {
	return Match{f.nftName() + " saddr " + p.Masked().String(), func(w *attrEncoder) { w.matchAddr(f, false, p, false) }}
}

// FromOutside matches packets whose source is not in a prefix.
func FromOutside(f Family, p netip.Prefix) Match {
	return Match{f.nftName() + " saddr != " + p.Masked().String(), func(w *attrEncoder) { w.matchAddr(f, false, p, true) }}
}

// Toward matches packets whose destination is in a prefix.
func Toward(f Family, p netip.Prefix) Match {
	return Match{f.nftName() + " daddr " + p.Masked().String(), func(w *attrEncoder) { w.matchAddr(f, true, p, false) }}
}

// NotTo matches packets whose destination address is not in a set.
func NotTo(f Family, set string) Match {
	return Match{f.nftName() + " daddr != @" + set, func(w *attrEncoder) {
		loadAddr(w, f, true)
		encodeSetLookup(w, set, false, true)
	}}
}

// FromThisHost matches packets whose source is an address of this machine.
func FromThisHost() Match { return matchLocalAddress("saddr", unix.NFTA_FIB_F_SADDR) }

// ToThisHost matches packets whose destination is an address of this machine.
func ToThisHost() Match { return matchLocalAddress("daddr", unix.NFTA_FIB_F_DADDR) }

func matchLocalAddress(name string, flags uint32) Match {
	return Match{"fib " + name + " type local", func(w *attrEncoder) {
		const resultType, local = 3, 2 // NFT_FIB_RESULT_ADDRTYPE, RTN_LOCAL
		w.expr("fib", func() {
			w.u32(1, unix.NFT_REG_1) // NFTA_FIB_DREG
			w.u32(2, resultType)     // NFTA_FIB_RESULT
			w.u32(3, flags)          // NFTA_FIB_FLAGS
		})
		w.cmp(unix.NFT_CMP_EQ, nativeEndian.AppendUint32(nil, local))
	}}
}

// Count adds a packet and byte counter to the rule.
func Count() Match {
	return Match{"counter", func(w *attrEncoder) {
		w.expr("counter", func() {
			w.u64(unix.NFTA_COUNTER_BYTES, 0)
			w.u64(unix.NFTA_COUNTER_PACKETS, 0)
		})
	}}
}

// Verdict ends a rule: Accept, Drop or Return, or Jump to a chain.
func Verdict(v Verb, chain string) Match {
	code := map[Verb]int32{Accept: 1, Drop: 0, Return: unix.NFT_RETURN, Jump: unix.NFT_JUMP}[v]
	text := map[Verb]string{Accept: "accept", Drop: "drop", Return: "return", Jump: "jump " + chain}[v]
	return Match{text, func(w *attrEncoder) { w.verdict(code, chain) }}
}

// MasqueradeFully rewrites the source to the outgoing interface's address and a fully random port.
func MasqueradeFully() Match {
	return Match{"masquerade fully-random", func(w *attrEncoder) {
		const fullyRandom = 1 << 4 // NF_NAT_RANGE_PROTO_RANDOM_FULLY
		w.expr("masq", func() { w.u32(unix.NFTA_MASQ_FLAGS, fullyRandom) })
	}}
}

func directionName(d Direction) string {
	if d == Reply {
		return "reply"
	}
	return "original"
}
