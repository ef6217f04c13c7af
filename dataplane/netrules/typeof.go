package netrules

import "slices"

// nft has no type name for the result of numgen. A set with such a key is declared with "typeof", and nft stores the
// declaring expressions in the set's user data. Without them, a rule set saved by `nft list ruleset` would fail to
// load, including the operator's own firewall. These constants are the values that nft 1.0.6 writes.
const (
	exprPayload = 7  // header, field
	exprMeta    = 9  // key
	exprConcat  = 13 // expressions
	exprNumgen  = 23 // type, modulus, offset

	headerTransport = 11
	headerIPv4      = 12
	headerIPv6      = 13

	udataKeyTypeof   = 3
	udataValueTypeof = 4
)

func encodeUserDataAttr(typ int, value []byte) []byte {
	return append([]byte{byte(typ), byte(len(value))}, value...)
}

func encodeUserDataNumbers(numbers ...uint32) (b []byte) {
	for i, n := range numbers {
		b = append(b, encodeUserDataAttr(i, nativeEndian.AppendUint32(nil, n))...)
	}
	return b
}

func (k Key) typeofUserData() []byte {
	var parts []byte
	for i, f := range k {
		parts = append(parts, encodeUserDataAttr(i, append(encodeUserDataNumbers(f.typeofExpr[0]), encodeUserDataAttr(1, encodeUserDataNumbers(f.typeofExpr[1:]...))...))...)
	}
	return append(encodeUserDataNumbers(exprConcat), encodeUserDataAttr(1, parts)...)
}

// typeofUserData returns the set's user data, or nil if it needs none.
func (s SetType) typeofUserData() []byte {
	if !slices.ContainsFunc(s.Key, func(f Field) bool { return f.typ == datatypeMark }) {
		return nil
	}
	b := encodeUserDataAttr(udataKeyTypeof, s.Key.typeofUserData())
	if s.Value != nil {
		b = append(b, encodeUserDataAttr(udataValueTypeof, s.Value.typeofUserData())...)
	}
	return b
}
