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

func udata(typ int, value []byte) []byte {
	return append([]byte{byte(typ), byte(len(value))}, value...)
}

func udataNumbers(numbers ...uint32) (b []byte) {
	for i, n := range numbers {
		b = append(b, udata(i, native.AppendUint32(nil, n))...)
	}
	return b
}

func (k Key) typeof() []byte {
	var parts []byte
	for i, f := range k {
		parts = append(parts, udata(i, append(udataNumbers(f.expr[0]), udata(1, udataNumbers(f.expr[1:]...))...))...)
	}
	return append(udataNumbers(exprConcat), udata(1, parts)...)
}

// typeof returns the set's user data, or nil if it needs none.
func (s SetType) typeof() []byte {
	if !slices.ContainsFunc(s.Key, func(f Field) bool { return f.typ == typeNumber }) {
		return nil
	}
	b := udata(udataKeyTypeof, s.Key.typeof())
	if s.Value != nil {
		b = append(b, udata(udataValueTypeof, s.Value.typeof())...)
	}
	return b
}
