package intern

import (
	"bytes"
	"math"
	"reflect"
	"strconv"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// unmarshaler is implemented by Kubernetes' generated code, which sets the fields that occur in the data and leaves
// the others as they are.
type unmarshaler interface{ Unmarshal(data []byte) error }

// messageType maps the protobuf field numbers of an API type to the fields of its struct. Numbers without an entry are
// skipped.
type messageType struct{ fields []*messageField }

type messageField struct {
	index   int          // in the struct
	message *messageType // not nil for a message, a pointer to one or a slice of them
}

// describeMessage reads the struct tags of t, which must not be recursive. It returns nil for anything but a generated
// message: times and quantities, for example, have their own encodings.
func describeMessage(t reflect.Type) *messageType {
	if t.Kind() != reflect.Struct || !reflect.PointerTo(t).Implements(reflect.TypeFor[unmarshaler]()) {
		return nil
	}
	m := &messageType{}
	for i := range t.NumField() {
		f := t.Field(i)
		if f.Type == reflect.TypeFor[metav1.TypeMeta]() {
			continue // It is encoded in the envelope.
		}
		_, tag, _ := strings.Cut(f.Tag.Get("protobuf"), ",")
		tag, _, _ = strings.Cut(tag, ",")
		number, err := strconv.Atoi(tag)
		if err != nil || !f.IsExported() {
			return nil
		}
		element := f.Type
		if element.Kind() == reflect.Pointer || element.Kind() == reflect.Slice {
			element = element.Elem()
		}
		for len(m.fields) <= number {
			m.fields = append(m.fields, nil)
		}
		m.fields[number] = &messageField{index: i, message: describeMessage(element)}
	}
	return m
}

// update changes the struct v, a shallow copy of the message encoded in before, into the message encoded in after. It
// decodes only the fields whose bytes differ, and never writes to memory that v points to. It returns false, and leaves
// v undefined, if the data is malformed or is not in the generated encoder's order.
func (m *messageType) update(v reflect.Value, before, after []byte) bool {
	for last := protowire.Number(0); !bytes.Equal(before, after); {
		number := min(firstFieldNumber(before), firstFieldNumber(after))
		if number <= last {
			return false
		}
		last = number
		old, _ := cutField(&before, number)
		current, count := cutField(&after, number)
		if bytes.Equal(old, current) || int(number) >= len(m.fields) {
			continue
		}
		if f := m.fields[number]; f != nil && !f.update(v, old, current, count) {
			return false
		}
	}
	return true
}

// update sets the field in parent. before and after hold all occurrences of the field, and after has count of them.
func (f *messageField) update(parent reflect.Value, before, after []byte, count int) bool {
	v := parent.Field(f.index)
	switch {
	case f.message == nil || count == 0:
		v.SetZero()
		return parent.Addr().Interface().(unmarshaler).Unmarshal(after) == nil
	case v.Kind() == reflect.Slice:
		elements := reflect.MakeSlice(v.Type(), count, count)
		reflect.Copy(elements, v)
		v.Set(elements)
		for i := range count {
			if !f.message.updateNext(elements.Index(i), &before, &after) {
				return false
			}
		}
		return true
	case v.Kind() == reflect.Pointer:
		target := reflect.New(v.Type().Elem())
		if !v.IsNil() {
			target.Elem().Set(v.Elem())
		}
		v.Set(target)
		v = target.Elem()
	}
	return count == 1 && f.message.updateNext(v, &before, &after)
}

// updateNext consumes one embedded message from each side and updates v. If before is exhausted, v is the zero value.
func (m *messageType) updateNext(v reflect.Value, before, after *[]byte) bool {
	old, _ := cutPayload(before)
	current, ok := cutPayload(after)
	return ok && m.update(v, old, current)
}

// firstFieldNumber returns the highest number if data is empty, and 0 if it is malformed.
func firstFieldNumber(data []byte) protowire.Number {
	if len(data) == 0 {
		return math.MaxInt32
	}
	if data[0] < 0x80 {
		return protowire.Number(data[0] >> 3)
	}
	number, _, _ := protowire.ConsumeTag(data)
	return number
}

// cutField removes the leading occurrences of a field from data, and returns them with their count. It stops at
// malformed data.
func cutField(data *[]byte, number protowire.Number) (field []byte, count int) {
	b, end := *data, 0
	for firstFieldNumber(b[end:]) == number {
		n := fieldLen(b[end:])
		if n < 0 {
			break
		}
		end, count = end+n, count+1
	}
	*data = b[end:]
	return b[:end], count
}

// fieldLen returns the length of the first field including its tag, or a negative number if it is malformed.
func fieldLen(b []byte) int {
	// Most fields are short strings or messages with a one-byte tag.
	if len(b) >= 2 && b[0]&0x87 == byte(protowire.BytesType) && b[1] < 0x80 && int(b[1])+2 <= len(b) {
		return int(b[1]) + 2
	}
	_, _, n := protowire.ConsumeField(b)
	return n
}

// cutPayload removes a length-delimited field from data and returns its contents.
func cutPayload(data *[]byte) (payload []byte, ok bool) {
	_, wireType, tagLen := protowire.ConsumeTag(*data)
	if tagLen < 0 || wireType != protowire.BytesType {
		return nil, false
	}
	payload, n := protowire.ConsumeBytes((*data)[tagLen:])
	if n < 0 {
		return nil, false
	}
	*data = (*data)[tagLen+n:]
	return payload, true
}

// fieldPayload returns the contents of a length-delimited field of message, or nil.
func fieldPayload(message []byte, number protowire.Number) []byte {
	var field []byte
	for n := protowire.Number(1); n <= number; n++ {
		field, _ = cutField(&message, n)
	}
	payload, _ := cutPayload(&field)
	return payload
}
