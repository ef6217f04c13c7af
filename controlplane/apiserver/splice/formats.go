package splice

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"math"
	"slices"

	"github.com/fxamacker/cbor/v2"
	"google.golang.org/protobuf/encoding/protowire"
	"k8s.io/apimachinery/pkg/runtime"
)

// layout describes how a media type encodes a list.
type layout struct {
	// isComplete reports whether all of the encoded empty list has been written.
	isComplete func(empty []byte) bool
	// splitAroundItems returns the bytes that go before and after the items.
	splitAroundItems func(empty []byte, items Items, format *Format) (head, end []byte, err error)
	// itemPrefix appends the bytes that go before item i.
	itemPrefix func(b []byte, items Items, i int, format *Format) ([]byte, error)
}

var layouts = map[string]layout{
	runtime.ContentTypeJSON:     {endsWithNewline, splitAroundItemsJSON, itemPrefixJSON},
	runtime.ContentTypeProtobuf: {isCompleteProtobuf, splitAroundItemsProtobuf, itemPrefixProtobuf},
	runtime.ContentTypeCBOR:     {isCompleteCBOR, splitAroundItemsCBOR, noItemPrefix},
	runtime.ContentTypeYAML:     {endsWithNewline, splitAroundItemsYAML, noItemPrefix},
}

var errNotEmptyList = errors.New("the handler's response is not an empty list")

func endsWithNewline(empty []byte) bool { return bytes.HasSuffix(empty, []byte("\n")) }

// splitAroundItemsJSON cannot match inside a string, because quotes are escaped there.
func splitAroundItemsJSON(empty []byte, items Items, _ *Format) (head, end []byte, err error) {
	if rows, ok := items.(TableRows); ok {
		return splitAroundRows(empty, rows)
	}
	const key = `"items":`
	for _, noItems := range []string{"[]", "null"} {
		if before, after, found := bytes.Cut(empty, []byte(key+noItems)); found {
			return slices.Concat(before, []byte(key+"[")), slices.Concat([]byte("]"), after), nil
		}
	}
	return nil, nil, errNotEmptyList
}

// splitAroundRows replaces the last two fields of a table, which are its columns and its rows.
func splitAroundRows(empty []byte, rows TableRows) (head, end []byte, err error) {
	const key = `"columnDefinitions":`
	before, _, found := bytes.Cut(empty, []byte(key))
	if !found {
		return nil, nil, errNotEmptyList
	}
	columns, err := rows.Columns()
	if err != nil {
		return nil, nil, err
	}
	encoded, err := json.Marshal(columns)
	if err != nil {
		return nil, nil, err
	}
	return slices.Concat(before, []byte(key), encoded, []byte(`,"rows":[`)), []byte("]}\n"), nil
}

func itemPrefixJSON(b []byte, _ Items, i int, _ *Format) ([]byte, error) {
	if i > 0 {
		b = append(b, ',')
	}
	return b, nil
}

// In protobuf, the list is field 2 of a four-field envelope, and the items are field 2 of the list.
const (
	protobufMagic           = "k8s\x00"
	envelopeListFieldNumber = 2
	envelopeLastFieldNumber = 4
	itemsFieldNumber        = 2
)

// findField returns the start and end offsets of an envelope field, or 0 and 0.
func findField(envelope []byte, want protowire.Number) (from, to int) {
	for from = len(protobufMagic); from < len(envelope); {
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

func isCompleteProtobuf(empty []byte) bool {
	_, to := findField(empty, envelopeLastFieldNumber)
	return to > 0
}

func splitAroundItemsProtobuf(empty []byte, items Items, format *Format) (head, end []byte, err error) {
	from, to := findField(empty, envelopeListFieldNumber)
	if to == 0 {
		return nil, nil, errNotEmptyList
	}
	metadata, _ := protowire.ConsumeBytes(empty[from+1 : to])
	size := len(metadata)
	for i := range items.Len() {
		n, err := items.Size(i, format)
		if err != nil {
			return nil, nil, err
		}
		size += 1 + protowire.SizeBytes(n)
	}
	return append(protowire.AppendVarint(bytes.Clone(empty[:from+1]), uint64(size)), metadata...), empty[to:], nil
}

func itemPrefixProtobuf(b []byte, items Items, i int, format *Format) ([]byte, error) {
	n, err := items.Size(i, format)
	return protowire.AppendVarint(protowire.AppendTag(b, itemsFieldNumber, protowire.BytesType), uint64(n)), err
}

func isCompleteCBOR(empty []byte) bool { return cbor.Wellformed(empty) == nil }

// splitAroundItemsCBOR cannot match inside a string, because in UTF-8 the byte for an empty array never follows an ASCII letter.
func splitAroundItemsCBOR(empty []byte, items Items, _ *Format) (head, end []byte, err error) {
	const key, array = "\x45items", 0x80 // RFC 8949, 3.1
	i := bytes.Index(empty, append([]byte(key), array))
	if i < 0 {
		return nil, nil, errNotEmptyList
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

func noItemPrefix(b []byte, _ Items, _ int, _ *Format) ([]byte, error) { return b, nil }
