package redact

import (
	"hash/maphash"
	"math/bits"
	"strings"
)

const (
	minLength = 6
	// A longer value is indexed as overlapping fragments, so that any 23 bytes of it are found, for example in a
	// truncated message.
	fragmentLength, fragmentStep = 16, 8
	maxFragments                 = 8 << 20
	prefixTableBits              = 22
	// maxEncodings is how many nested encodings are undone, as for base64 in a quoted error in a quoted log field.
	maxEncodings = 3
)

// valueIndex finds any number of values in one pass over a text. It holds only their hashes.
type valueIndex struct {
	seed      maphash.Seed
	fragments map[uint64]struct{}
	// lengths is indexed by prefixSlot. Bit n is set if a fragment of minLength+n bytes may start with that prefix.
	lengths []uint16
	public  map[string]bool
}

func newValueIndex() *valueIndex {
	return &valueIndex{seed: maphash.MakeSeed(), fragments: map[uint64]struct{}{}, lengths: make([]uint16, 1<<prefixTableBits), public: map[string]bool{}}
}

// prefixSlot is the Fibonacci hash of the first minLength bytes of text.
func prefixSlot(text string) uint64 {
	var prefix uint64
	for i := range minLength {
		prefix = prefix<<8 | uint64(text[i])
	}
	return prefix * 0x9e3779b97f4a7c15 >> (64 - prefixTableBits)
}

func (x *valueIndex) add(value string) {
	for start := 0; start+fragmentLength < len(value); start += fragmentStep {
		x.addFragment(value[start : start+fragmentLength])
	}
	x.addFragment(value[max(0, len(value)-fragmentLength):])
}

func (x *valueIndex) addFragment(fragment string) {
	isPadding := strings.Trim(fragment, " \t\x00-=#*0") == ""
	if len(fragment) < minLength || isPadding || len(x.fragments) >= maxFragments {
		return
	}
	for _, form := range [...]string{fragment, strings.ReplaceAll(fragment, " ", "+")} { // A URL query has + for a space.
		x.lengths[prefixSlot(form)] |= 1 << (len(form) - minLength)
		x.fragments[maphash.String(x.seed, form)] = struct{}{}
	}
}

// find returns the places of the values in text, under at most the given number of encodings.
func (x *valueIndex) find(text string, encodings int) []span {
	spans := x.findLiteral(text)
	if encodings == 0 || len(text) < minLength {
		return spans
	}
	if plain, offsets := unescape(text); len(plain) < len(text) {
		for _, s := range x.find(plain, encodings-1) {
			spans = append(spans, span{offsets[s.start], offsets[s.end]})
		}
	}
	for _, encoding := range binaryEncodings {
		for _, s := range runs(text, encoding.minLength, encoding.inAlphabet) {
			// The encoded data can start anywhere in the run, so every alignment is tried.
			for skip := range encoding.groupLength {
				if len(x.find(encoding.decode(text[s.start+skip:s.end]), encodings-1)) > 0 {
					spans = append(spans, s)
					break
				}
			}
		}
	}
	return spans
}

func (x *valueIndex) findLiteral(text string) (spans []span) {
	for start := 0; start+minLength <= len(text); start++ {
		for lengths := x.lengths[prefixSlot(text[start:])]; lengths != 0; lengths &= lengths - 1 {
			s := span{start, start + minLength + bits.TrailingZeros16(lengths)}
			if s.end > len(text) {
				break
			}
			if _, found := x.fragments[maphash.String(x.seed, text[s.start:s.end])]; !found || x.isPublic(text, s) {
				continue
			}
			if s.end-s.start == fragmentLength { // A truncated value can have less than a step left on either side.
				s = widen(text, s, fragmentStep-1, "")
			}
			spans = append(spans, s)
		}
	}
	return spans
}

// isPublic reports whether a match is a public name, or lies in a DNS label, DNS name or image reference that is one.
func (x *valueIndex) isPublic(text string, match span) bool {
	const maxNameLength = 253
	for _, punctuation := range [...]string{"-", "-.", "-._/:@"} {
		if s := widen(text, match, maxNameLength, punctuation); x.public[text[s.start:s.end]] {
			return true
		}
	}
	return x.public[text[match.start:match.end]]
}

// widen extends a span over letters, digits and the given punctuation, by at most limit bytes on each side.
func widen(text string, s span, limit int, punctuation string) span {
	accept := func(c byte) bool { return isAlphanumeric(c) || strings.IndexByte(punctuation, c) >= 0 }
	first, last := max(0, s.start-limit), min(len(text), s.end+limit)
	for s.start > first && accept(text[s.start-1]) {
		s.start--
	}
	for s.end < last && accept(text[s.end]) {
		s.end++
	}
	return s
}
