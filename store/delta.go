package store

import (
	"encoding/binary"
	"math"
	"math/bits"
)

// A delta describes a value in terms of a similar value, its base. It exists only in memory, and repeats this sequence:
//
//	length of a literal (uvarint), the literal, length of a copy (uvarint), offset of the copy in the base (uint16)
//
// It ends after a literal, which may be empty.
const (
	maxBaseLen = math.MaxUint16
	minMatch   = 8 // one word
	// longMatch is the length from which a match is taken to be the corresponding part of the base, and not a phrase
	// that occurs in several places.
	longMatch   = 24
	indexBits   = 12
	indexStride = 4 // The index holds every fourth position. Extending a match backwards finds the bytes in between.
	// searchStride has no common factor with indexStride, so the search meets an indexed position within 12 bytes.
	searchStride = 3
)

// applyDelta appends the value that delta describes to dst.
func applyDelta(dst, base, delta []byte) []byte {
	for {
		length, n := binary.Uvarint(delta)
		end := n + int(length)
		dst = append(dst, delta[n:end]...)
		if delta = delta[end:]; len(delta) == 0 {
			return dst
		}
		length, n = binary.Uvarint(delta)
		dst = append(dst, base[binary.LittleEndian.Uint16(delta[n:]):][:length]...)
		delta = delta[n+2:]
	}
}

// deltaEncoder computes deltas against one base.
type deltaEncoder struct {
	base  []byte
	index [1 << indexBits]uint16 // positions in base, by the hash of the word there
}

func indexSlot(word uint64) uint64 { return word * 0x9e3779b97f4a7c15 >> (64 - indexBits) }

// setBase indexes base, which must have between minMatch and maxBaseLen bytes.
func (e *deltaEncoder) setBase(base []byte) {
	if len(base) == len(e.base) && &base[0] == &e.base[0] {
		return
	}
	e.base = base
	clear(e.index[:])
	for i := len(base) - minMatch; i >= 0; i -= indexStride {
		e.index[indexSlot(binary.LittleEndian.Uint64(base[i:]))] = uint16(i)
	}
}

// encode returns the delta of value, reusing the memory of buf. It gives up as soon as the delta exceeds limit bytes.
func (e *deltaEncoder) encode(buf, value []byte, limit int) (delta []byte, ok bool) {
	delta, base := buf[:0], e.base
	encoded := 0 // the delta covers value[:encoded]
	shift := 0   // position in the base minus position in the value, at the last long match
	for at := 0; at+minMatch <= len(value); {
		if len(delta)+at-encoded > limit {
			return delta, false
		}
		word := binary.LittleEndian.Uint64(value[at:])
		// Most differences, such as UIDs and timestamps, have the same length on both sides.
		from := at + shift
		if from+minMatch > len(base) || binary.LittleEndian.Uint64(base[from:]) != word {
			if from = int(e.index[indexSlot(word)]); binary.LittleEndian.Uint64(base[from:]) != word {
				at += searchStride
				continue
			}
		}
		for at > encoded && from > 0 && value[at-1] == base[from-1] {
			at, from = at-1, from-1
		}
		length := commonPrefixLen(value[at:], base[from:])
		delta = appendLiteral(delta, value[encoded:at])
		delta = binary.LittleEndian.AppendUint16(binary.AppendUvarint(delta, uint64(length)), uint16(from))
		if length >= longMatch {
			shift = from - at
		}
		at += length
		encoded = at
	}
	delta = appendLiteral(delta, value[encoded:])
	return delta, len(delta) <= limit
}

func appendLiteral(delta, literal []byte) []byte {
	return append(binary.AppendUvarint(delta, uint64(len(literal))), literal...)
}

func commonPrefixLen(a, b []byte) int {
	n, end := 0, min(len(a), len(b))
	for ; n+8 <= end; n += 8 {
		if diff := binary.LittleEndian.Uint64(a[n:n+8]) ^ binary.LittleEndian.Uint64(b[n:n+8]); diff != 0 {
			return n + bits.TrailingZeros64(diff)/8
		}
	}
	for n < end && a[n] == b[n] {
		n++
	}
	return n
}
