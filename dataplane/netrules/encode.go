package netrules

import (
	"crypto/sha256"
	"encoding/binary"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"
)

// fingerprint is a truncated hash of a rule's content.
type fingerprint [8]byte

// xorChance adds a rule's Chance to its fingerprint, or removes it again. That identifies a rule whatever its Chance.
func (p fingerprint) xorChance(chance float64) fingerprint {
	binary.BigEndian.PutUint32(p[:], binary.BigEndian.Uint32(p[:])^encodeChance(chance))
	return p
}

// encodedRule is a rule in wire format: the attributes that follow the table and chain in NFT_MSG_NEWRULE.
type encodedRule struct {
	attrs []byte
	hash  fingerprint
}

// Type tags in a rule's user data, which is a type-length-value list. udataComment is NFTNL_UDATA_RULE_COMMENT.
// udataFingerprint is private to Tripod; nft and iptables skip unknown types.
const (
	udataComment     = 0
	udataFingerprint = 0x54
)

// attrEncoder builds netlink attributes.
type attrEncoder struct{ b []byte }

// attr appends one attribute.
func (w *attrEncoder) attr(typ uint16, data []byte) {
	w.b = binary.NativeEndian.AppendUint16(w.b, uint16(4+len(data)))
	w.b = binary.NativeEndian.AppendUint16(w.b, typ)
	w.b = append(w.b, data...)
	w.pad()
}

func (w *attrEncoder) pad() {
	for len(w.b)%4 != 0 {
		w.b = append(w.b, 0)
	}
}

func (w *attrEncoder) str(typ uint16, s string) {
	w.b = binary.NativeEndian.AppendUint16(w.b, uint16(5+len(s)))
	w.b = binary.NativeEndian.AppendUint16(w.b, typ)
	w.b = append(append(w.b, s...), 0)
	w.pad()
}

func (w *attrEncoder) u32(typ uint16, v uint32) {
	w.b = binary.NativeEndian.AppendUint16(w.b, 8)
	w.b = binary.NativeEndian.AppendUint16(w.b, typ)
	w.b = binary.BigEndian.AppendUint32(w.b, v)
}

func (w *attrEncoder) u64(typ uint16, v uint64) {
	w.b = binary.NativeEndian.AppendUint16(w.b, 12)
	w.b = binary.NativeEndian.AppendUint16(w.b, typ)
	w.b = binary.BigEndian.AppendUint64(w.b, v)
}

// beginNested opens a nested attribute; the returned function closes it.
func (w *attrEncoder) beginNested(typ uint16) func() {
	at := len(w.b)
	w.b = append(w.b, 0, 0, 0, 0)
	binary.NativeEndian.PutUint16(w.b[at+2:], typ|unix.NLA_F_NESTED)
	return func() { binary.NativeEndian.PutUint16(w.b[at:], uint16(len(w.b)-at)) }
}

// expr appends one expression of a rule.
func (w *attrEncoder) expr(name string, data func()) {
	elem := w.beginNested(unix.NFTA_LIST_ELEM)
	w.str(unix.NFTA_EXPR_NAME, name)
	end := w.beginNested(unix.NFTA_EXPR_DATA)
	data()
	end()
	elem()
}

// xtablesExpr appends an iptables match or target. info is padded to 8 bytes, as XT_ALIGN requires.
func (w *attrEncoder) xtablesExpr(kind, name string, rev uint32, info []byte) {
	for len(info)%8 != 0 {
		info = append(info, 0)
	}
	w.expr(kind, func() { // NFTA_MATCH_* and NFTA_TARGET_* have the same numbers
		w.str(unix.NFTA_MATCH_NAME, name)
		w.u32(unix.NFTA_MATCH_REV, rev)
		w.attr(unix.NFTA_MATCH_INFO, info)
	})
}

func (w *attrEncoder) cmp(op uint32, data []byte) {
	w.expr("cmp", func() {
		w.u32(unix.NFTA_CMP_SREG, unix.NFT_REG_1)
		w.u32(unix.NFTA_CMP_OP, op)
		end := w.beginNested(unix.NFTA_CMP_DATA)
		w.attr(unix.NFTA_DATA_VALUE, data)
		end()
	})
}

// matchAddr compares the packet's source or destination with a prefix.
func (w *attrEncoder) matchAddr(f Family, dst bool, p netip.Prefix, not bool) {
	size, off := uint32(4), uint32(12)
	if f == IPv6 {
		size, off = 16, 8
	}
	if dst {
		off += size
	}
	w.expr("payload", func() {
		w.u32(unix.NFTA_PAYLOAD_DREG, unix.NFT_REG_1)
		w.u32(unix.NFTA_PAYLOAD_BASE, unix.NFT_PAYLOAD_NETWORK_HEADER)
		w.u32(unix.NFTA_PAYLOAD_OFFSET, off)
		w.u32(unix.NFTA_PAYLOAD_LEN, size)
	})
	if p.Bits() < int(size)*8 {
		mask := make([]byte, size)
		for i := range p.Bits() {
			mask[i/8] |= 0x80 >> (i % 8)
		}
		w.expr("bitwise", func() {
			w.u32(unix.NFTA_BITWISE_SREG, unix.NFT_REG_1)
			w.u32(unix.NFTA_BITWISE_DREG, unix.NFT_REG_1)
			w.u32(unix.NFTA_BITWISE_LEN, size)
			end := w.beginNested(unix.NFTA_BITWISE_MASK)
			w.attr(unix.NFTA_DATA_VALUE, mask)
			end()
			end = w.beginNested(unix.NFTA_BITWISE_XOR)
			w.attr(unix.NFTA_DATA_VALUE, make([]byte, size))
			end()
		})
	}
	op := uint32(unix.NFT_CMP_EQ)
	if not {
		op = unix.NFT_CMP_NEQ
	}
	w.cmp(op, p.Masked().Addr().AsSlice())
}

func (w *attrEncoder) verdict(code int32, chain string) {
	w.expr("immediate", func() {
		w.u32(unix.NFTA_IMMEDIATE_DREG, unix.NFT_REG_VERDICT)
		data := w.beginNested(unix.NFTA_IMMEDIATE_DATA)
		v := w.beginNested(unix.NFTA_DATA_VERDICT)
		w.u32(unix.NFTA_VERDICT_CODE, uint32(code))
		if chain != "" {
			w.str(unix.NFTA_VERDICT_CHAIN, chain)
		}
		v()
		data()
	})
}

// encode serializes a rule for an IP family.
func (r *Rule) encode(f Family) encodedRule {
	w := attrEncoder{b: make([]byte, 0, 512)}
	return r.encodeWith(&w, f, r.fingerprint(&w, f))
}

// encodeWith is encode for a known fingerprint. It overwrites the scratch buffer w.
func (r *Rule) encodeWith(w *attrEncoder, f Family, hash fingerprint) encodedRule {
	w.b = w.b[:0]
	r.encodeExpressions(w, f)
	w.attr(unix.NFTA_RULE_USERDATA, encodeRuleUserData(r.Comment, hash))
	return encodedRule{attrs: slices.Clone(w.b), hash: hash}
}

// fingerprint computes the rule's fingerprint in the spare capacity of scratch.
func (r *Rule) fingerprint(scratch *attrEncoder, f Family) fingerprint {
	start := len(scratch.b)
	withoutChance := *r
	withoutChance.Chance = 0
	withoutChance.encodeExpressions(scratch, f)
	scratch.b = append(scratch.b, r.Comment...)
	sum := sha256.Sum256(scratch.b[start:])
	scratch.b = scratch.b[:start]
	return fingerprint(sum[:]).xorChance(r.Chance)
}

// encodeExpressions appends the rule without its user data. The matches are ordered so that iptables prints them
// readably.
func (r *Rule) encodeExpressions(w *attrEncoder, f Family) {
	list := w.beginNested(unix.NFTA_RULE_EXPRESSIONS)
	if r.Src.IsValid() {
		w.matchAddr(f, false, r.Src, r.NotSrc)
	}
	if r.Dst.IsValid() {
		w.matchAddr(f, true, r.Dst, false)
	}
	if r.NotDstNet.IsValid() {
		w.matchAddr(f, true, r.NotDstNet, true)
	}
	if r.Proto != 0 {
		w.expr("meta", func() {
			w.u32(unix.NFTA_META_DREG, unix.NFT_REG_1)
			w.u32(unix.NFTA_META_KEY, unix.NFT_META_L4PROTO)
		})
		w.cmp(unix.NFT_CMP_EQ, []byte{r.Proto})
	}
	r.encodeMatches(w)
	w.expr("counter", func() {
		w.u64(unix.NFTA_COUNTER_BYTES, 0)
		w.u64(unix.NFTA_COUNTER_PACKETS, 0)
	})
	r.encodeAction(f, w)
	list()
	if r.Proto != 0 {
		end := w.beginNested(unix.NFTA_RULE_COMPAT)
		w.u32(unix.NFTA_RULE_COMPAT_PROTO, uint32(r.Proto))
		w.u32(unix.NFTA_RULE_COMPAT_FLAGS, 0)
		end()
	}
}

// MaxComment is the length in bytes at which rule comments are truncated. The kernel accepts longer comments and nft
// prints them, but nft then refuses to load the saved rule set.
const MaxComment = 128

func encodeRuleUserData(comment string, hash fingerprint) []byte {
	comment = comment[:min(len(comment), MaxComment)]
	b := make([]byte, 0, len(comment)+5+len(hash))
	if comment != "" {
		b = append(b, udataComment, byte(len(comment)+1))
		b = append(append(b, comment...), 0)
	}
	return append(append(b, udataFingerprint, byte(len(hash))), hash[:]...)
}

// parseFingerprint returns the last fingerprint in a rule's user data. Some rules that 0.2.0 has left in the kernel have two.
func parseFingerprint(udata []byte) (p fingerprint, ok bool) {
	for len(udata) >= 2 {
		typ, n := udata[0], int(udata[1])
		if len(udata) < 2+n {
			break
		}
		if typ == udataFingerprint && n == len(p) {
			copy(p[:], udata[2:])
			ok = true
		}
		udata = udata[2+n:]
	}
	return p, ok
}
