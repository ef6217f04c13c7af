package splice

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"

	"github.com/fxamacker/cbor/v2"
	"google.golang.org/protobuf/encoding/protowire"
	"k8s.io/apimachinery/pkg/runtime"
)

// layout is how a media type has a list.
type layout struct {
	// whole says whether nothing is missing from a list without items.
	whole func(empty []byte) bool
	// cut gives what stands before and after the items.
	cut func(empty []byte, items Items, as *Format) (head, end []byte, err error)
	// lead appends what stands before item i.
	lead func(b []byte, items Items, i int, as *Format) ([]byte, error)
}

var layouts = map[string]layout{
	runtime.ContentTypeJSON:     {wholeJSON, cutJSON, leadJSON},
	runtime.ContentTypeProtobuf: {wholeProtobuf, cutProtobuf, leadProtobuf},
	runtime.ContentTypeCBOR:     {wholeCBOR, cutCBOR, leadCBOR},
}

var errNoList = errors.New("the handler's answer is no list without items")

func wholeJSON(empty []byte) bool { return bytes.HasSuffix(empty, []byte("\n")) }

// cutJSON cannot be misled by a string: there the quotes have backslashes.
func cutJSON(empty []byte, _ Items, _ *Format) (head, end []byte, err error) {
	const open = `"items":[`
	i := bytes.Index(empty, []byte(open+"]"))
	if i < 0 {
		return nil, nil, errNoList
	}
	return empty[:i+len(open)], empty[i+len(open):], nil
}

func leadJSON(b []byte, _ Items, i int, _ *Format) ([]byte, error) {
	if i > 0 {
		b = append(b, ',')
	}
	return b, nil
}

// In protobuf a list is field 2 of an envelope that has four, and its items are its own field 2.
const (
	magic      = "k8s\x00"
	listField  = 2
	lastField  = 4
	itemsField = 2
)

// findField gives where a field of the envelope begins and ends, or 0 and 0.
func findField(envelope []byte, want protowire.Number) (from, to int) {
	for from = len(magic); from < len(envelope); {
		number, _, n := protowire.ConsumeField(envelope[from:])
		if n < 0 {
			break
		}
		if number == want {
			return from, from + n
		}
		from += n
	}
	return 0, 0
}

func wholeProtobuf(empty []byte) bool {
	_, to := findField(empty, lastField)
	return to > 0
}

func cutProtobuf(empty []byte, items Items, as *Format) (head, end []byte, err error) {
	from, to := findField(empty, listField)
	if to == 0 {
		return nil, nil, errNoList
	}
	metadata, _ := protowire.ConsumeBytes(empty[from+1 : to])
	size := len(metadata)
	for i := range items.Len() {
		n, err := items.Size(i, as)
		if err != nil {
			return nil, nil, err
		}
		size += 1 + protowire.SizeBytes(n)
	}
	return append(protowire.AppendVarint(bytes.Clone(empty[:from+1]), uint64(size)), metadata...), empty[to:], nil
}

func leadProtobuf(b []byte, items Items, i int, as *Format) ([]byte, error) {
	n, err := items.Size(i, as)
	return protowire.AppendVarint(protowire.AppendTag(b, itemsField, protowire.BytesType), uint64(n)), err
}

func wholeCBOR(empty []byte) bool { return cbor.Wellformed(empty) == nil }

// cutCBOR cannot be misled by a string: in UTF-8 the byte of an empty array never follows a letter.
func cutCBOR(empty []byte, items Items, _ *Format) (head, end []byte, err error) {
	const key, array = "\x45items", 0x80 // RFC 8949, 3.1
	i := bytes.Index(empty, append([]byte(key), array))
	if i < 0 {
		return nil, nil, errNoList
	}
	head, end = bytes.Clone(empty[:i+len(key)]), empty[i+len(key)+1:]
	switch n := items.Len(); {
	case n < 24:
		head = append(head, array|byte(n))
	case n <= math.MaxUint8:
		head = append(head, array|24, byte(n))
	case n <= math.MaxUint16:
		head = binary.BigEndian.AppendUint16(append(head, array|25), uint16(n))
	default:
		head = binary.BigEndian.AppendUint32(append(head, array|26), uint32(n))
	}
	return head, end, nil
}

func leadCBOR(b []byte, _ Items, _ int, _ *Format) ([]byte, error) { return b, nil }
