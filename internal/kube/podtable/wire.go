package podtable

import (
	"errors"
	"iter"

	"google.golang.org/protobuf/encoding/protowire"
)

var errMalformed = errors.New("the protobuf encoding is malformed")

// field is one occurrence of a field in a protobuf message.
type field struct {
	number  protowire.Number
	encoded []byte // with the tag
	content []byte // nil unless the field is length-delimited
}

// wireReader reads protobuf messages without decoding them, and keeps the first error.
type wireReader struct{ err error }

func (w *wireReader) check(err error) {
	if w.err == nil {
		w.err = err
	}
}

// fields yields the fields of a message, up to the first malformed one.
func (w *wireReader) fields(message []byte) iter.Seq[field] {
	return func(yield func(field) bool) {
		for len(message) > 0 {
			f := field{}
			if f.number, f.encoded, f.content = firstField(message); f.encoded == nil {
				w.check(errMalformed)
				return
			}
			if message = message[len(f.encoded):]; !yield(f) {
				return
			}
		}
	}
}

// content returns the content of a length-delimited field that is not repeated, or nil.
func (w *wireReader) content(message []byte, number protowire.Number) []byte {
	for f := range w.fields(message) {
		if f.number == number {
			return f.content
		}
	}
	return nil
}

// firstField returns zero values if the field is malformed.
func firstField(b []byte) (number protowire.Number, encoded, content []byte) {
	// Most fields are short strings or messages with a one-byte tag.
	if len(b) >= 2 && b[0]&0x87 == byte(protowire.BytesType) && b[1] < 0x80 && int(b[1])+2 <= len(b) {
		end := int(b[1]) + 2
		return protowire.Number(b[0] >> 3), b[:end], b[2:end]
	}
	number, kind, tagLen := protowire.ConsumeTag(b)
	if tagLen < 0 {
		return 0, nil, nil
	}
	var n int
	if kind == protowire.BytesType {
		content, n = protowire.ConsumeBytes(b[tagLen:])
	} else {
		n = protowire.ConsumeFieldValue(number, kind, b[tagLen:])
	}
	if n < 0 {
		return 0, nil, nil
	}
	return number, b[:tagLen+n], content
}

// fieldSet has a bit for each field number below 64.
type fieldSet uint64

func (s fieldSet) has(number protowire.Number) bool { return s>>uint(number)&1 != 0 }

// appendReduced appends f, which is a message, with only the given fields.
func (w *wireReader) appendReduced(dst []byte, f field, keep fieldSet) []byte {
	reduced := make([]byte, 0, 256)
	for inner := range w.fields(f.content) {
		if keep.has(inner.number) {
			reduced = append(reduced, inner.encoded...)
		}
	}
	return appendMessage(dst, f.number, reduced)
}

func appendMessage(dst []byte, number protowire.Number, message []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(dst, number, protowire.BytesType), message)
}
