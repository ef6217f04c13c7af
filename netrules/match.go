package netrules

import (
	"fmt"
	"net/netip"

	"golang.org/x/sys/unix"
)

// Match is one condition, or one step, of a rule in a Table. Steps that load a value leave it for the next that
// compares; a packet for which a value cannot be had does not match.
type Match struct {
	text string
	put  func(*buffer)
}

// String is the match as nft spells it, more or less.
func (m Match) String() string { return m.text }

// reg32 is the number of the first register of four bytes; the next ones follow it (NFT_REG32_00).
const reg32 = 8

// The keys of connection tracking that rules read (enum nft_ct_keys).
const (
	ctState    = 0
	ctProtocol = 10
	ctSource   = 19 // NFT_CT_SRC_IP; IPv6's is two more
	ctPort     = 11 // NFT_CT_PROTO_SRC
)

// Direction is a side of a tracked connection.
type Direction uint8

// The directions of enum ip_conntrack_dir.
const (
	Original Direction = 0 // as it was asked for: before its destination was translated
	Reply    Direction = 1 // as it is answered: its source is whoever answers
)

func ctLoad(w *buffer, key, reg uint32, dir int) {
	w.expr("ct", func() {
		w.u32(unix.NFTA_CT_DREG, reg)
		w.u32(unix.NFTA_CT_KEY, key)
		if dir >= 0 {
			w.attr(unix.NFTA_CT_DIRECTION, []byte{byte(dir)})
		}
	})
}

func ctAddr(w *buffer, f Family, d Direction, reg uint32) {
	key := uint32(ctSource)
	if f == IPv6 {
		key += 2
	}
	ctLoad(w, key, reg, int(d))
}

func (f Family) ip() string {
	if f == IPv6 {
		return "ip6"
	}
	return "ip"
}

// size is an address's, in bytes.
func (f Family) size() uint32 {
	if f == IPv6 {
		return 16
	}
	return 4
}

func lookup(w *buffer, set string, verdict, not bool) {
	w.expr("lookup", func() {
		w.str(unix.NFTA_LOOKUP_SET, set)
		w.u32(unix.NFTA_LOOKUP_SREG, reg32)
		if verdict {
			w.u32(unix.NFTA_LOOKUP_DREG, unix.NFT_REG_VERDICT)
		}
		if not {
			w.u32(unix.NFTA_LOOKUP_FLAGS, unix.NFT_LOOKUP_F_INV)
		}
	})
}

// FlowSourceIn matches connections of which the source of a direction is in a set of addresses.
func FlowSourceIn(f Family, d Direction, set string) Match {
	return Match{fmt.Sprintf("ct %s %s saddr @%s", dirName(d), f.ip(), set), func(w *buffer) {
		ctAddr(w, f, d, reg32)
		lookup(w, set, false, false)
	}}
}

// FlowSourceMap takes the verdict that a map has for the source of a direction; without one the rule does not match.
func FlowSourceMap(f Family, d Direction, set string) Match {
	return Match{fmt.Sprintf("ct %s %s saddr vmap @%s", dirName(d), f.ip(), set), func(w *buffer) {
		ctAddr(w, f, d, reg32)
		lookup(w, set, true, false)
	}}
}

// FlowEndsIn matches connections whose source and answering address are together in a set of pairs.
func FlowEndsIn(f Family, set string) Match {
	return Match{fmt.Sprintf("ct original %s saddr . ct reply %s saddr @%s", f.ip(), f.ip(), set), func(w *buffer) {
		ctAddr(w, f, Original, reg32)
		ctAddr(w, f, Reply, reg32+f.size()/4)
		lookup(w, set, false, false)
	}}
}

// ServedAtIn matches connections whose answering address, protocol and port are together in a set.
func ServedAtIn(f Family, set string) Match {
	return Match{fmt.Sprintf("ct reply %s saddr . ct protocol . ct reply proto-src @%s", f.ip(), set), func(w *buffer) {
		ctAddr(w, f, Reply, reg32)
		ctLoad(w, ctProtocol, reg32+f.size()/4, int(Original))
		ctLoad(w, ctPort, reg32+f.size()/4+1, int(Reply))
		lookup(w, set, false, false)
	}}
}

// FlowProtocol matches connections of a protocol. An ICMP error belongs to the connection that it is about.
func FlowProtocol(p uint8) Match {
	return Match{"ct protocol " + protoName(p), func(w *buffer) {
		ctLoad(w, ctProtocol, unix.NFT_REG_1, int(Original))
		w.cmp(unix.NFT_CMP_EQ, []byte{p})
	}}
}

// ServedPort matches connections that are answered from a port between first and last.
func ServedPort(first, last uint16) Match {
	text := fmt.Sprintf("ct reply proto-src %d", first)
	if last != first {
		text += fmt.Sprintf("-%d", last)
	}
	return Match{text, func(w *buffer) {
		ctLoad(w, ctPort, unix.NFT_REG_1, int(Reply))
		if first == last {
			w.cmp(unix.NFT_CMP_EQ, []byte{byte(first >> 8), byte(first)})
			return
		}
		w.cmp(unix.NFT_CMP_GTE, []byte{byte(first >> 8), byte(first)})
		w.cmp(unix.NFT_CMP_LTE, []byte{byte(last >> 8), byte(last)})
	}}
}

// Untracked matches packets that belong to no connection that the kernel knows: invalid ones and those exempt.
func Untracked() Match {
	return Match{"ct state invalid,untracked", func(w *buffer) {
		ctLoad(w, ctState, unix.NFT_REG_1, -1)
		w.expr("bitwise", func() {
			w.u32(unix.NFTA_BITWISE_SREG, unix.NFT_REG_1)
			w.u32(unix.NFTA_BITWISE_DREG, unix.NFT_REG_1)
			w.u32(unix.NFTA_BITWISE_LEN, 4)
			end := w.nest(unix.NFTA_BITWISE_MASK)
			w.attr(unix.NFTA_DATA_VALUE, native.AppendUint32(nil, 1|1<<6))
			end()
			end = w.nest(unix.NFTA_BITWISE_XOR)
			w.attr(unix.NFTA_DATA_VALUE, make([]byte, 4))
			end()
		})
		w.cmp(unix.NFT_CMP_NEQ, make([]byte, 4))
	}}
}

// AddrMap takes the verdict that a map has for the packet's own source or destination.
func AddrMap(f Family, dst bool, set string) Match {
	name := "saddr"
	if dst {
		name = "daddr"
	}
	return Match{fmt.Sprintf("%s %s vmap @%s", f.ip(), name, set), func(w *buffer) {
		loadAddr(w, f, dst)
		lookup(w, set, true, false)
	}}
}

func loadAddr(w *buffer, f Family, dst bool) {
	off := uint32(12)
	if f == IPv6 {
		off = 8
	}
	if dst {
		off += f.size()
	}
	w.expr("payload", func() {
		w.u32(unix.NFTA_PAYLOAD_DREG, reg32)
		w.u32(unix.NFTA_PAYLOAD_BASE, unix.NFT_PAYLOAD_NETWORK_HEADER)
		w.u32(unix.NFTA_PAYLOAD_OFFSET, off)
		w.u32(unix.NFTA_PAYLOAD_LEN, f.size())
	})
}

// From matches packets whose source is in a prefix.
func From(f Family, p netip.Prefix) Match {
	return Match{f.ip() + " saddr " + p.Masked().String(), func(w *buffer) { w.addr(f, false, p, false) }}
}

// FromOutside matches packets whose source is not in a prefix.
func FromOutside(f Family, p netip.Prefix) Match {
	return Match{f.ip() + " saddr != " + p.Masked().String(), func(w *buffer) { w.addr(f, false, p, true) }}
}

// Toward matches packets whose destination is in a prefix.
func Toward(f Family, p netip.Prefix) Match {
	return Match{f.ip() + " daddr " + p.Masked().String(), func(w *buffer) { w.addr(f, true, p, false) }}
}

// NotTo matches packets whose destination is in no element of a set.
func NotTo(f Family, set string) Match {
	return Match{f.ip() + " daddr != @" + set, func(w *buffer) {
		loadAddr(w, f, true)
		lookup(w, set, false, true)
	}}
}

// FromThisHost matches packets whose source is an address of this machine.
func FromThisHost() Match { return thisHost("saddr", unix.NFTA_FIB_F_SADDR) }

// ToThisHost matches packets whose destination is an address of this machine.
func ToThisHost() Match { return thisHost("daddr", unix.NFTA_FIB_F_DADDR) }

func thisHost(name string, by uint32) Match {
	return Match{"fib " + name + " type local", func(w *buffer) {
		const resultType, local = 3, 2 // NFT_FIB_RESULT_ADDRTYPE, RTN_LOCAL
		w.expr("fib", func() {
			w.u32(1, unix.NFT_REG_1) // NFTA_FIB_DREG
			w.u32(2, resultType)     // NFTA_FIB_RESULT
			w.u32(3, by)             // NFTA_FIB_FLAGS
		})
		w.cmp(unix.NFT_CMP_EQ, native.AppendUint32(nil, local))
	}}
}

// Count counts the packets that come to it.
func Count() Match {
	return Match{"counter", func(w *buffer) {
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
	return Match{text, func(w *buffer) { w.verdict(code, chain) }}
}

// MasqueradeFully gives a packet the address of the link that it leaves by, and a random port.
func MasqueradeFully() Match {
	return Match{"masquerade fully-random", func(w *buffer) {
		const fullyRandom = 1 << 4 // NF_NAT_RANGE_PROTO_RANDOM_FULLY
		w.expr("masq", func() { w.u32(unix.NFTA_MASQ_FLAGS, fullyRandom) })
	}}
}

func dirName(d Direction) string {
	if d == Reply {
		return "reply"
	}
	return "original"
}
