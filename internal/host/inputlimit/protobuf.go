package inputlimit

import (
	"errors"
	"reflect"
	"strconv"
	"strings"
	"sync"

	"google.golang.org/protobuf/encoding/protowire"
)

// ErrInvalidProtobuf is returned for a message that cannot be measured. It must not be decoded, because the generated
// decoders accept some such messages.
var ErrInvalidProtobuf = errors.New("it is not valid protobuf: check the client")

// MeasureProtobuf is like MeasureJSON for a protobuf message of the Kubernetes API. The struct tags of its Go type tell
// which fields are messages, because the encoding does not distinguish those from text.
func (l Limits) MeasureProtobuf(message []byte, goType reflect.Type) (shape Shape, err error) {
	if err := l.CheckSize(int64(len(message))); err != nil {
		return shape, err
	}
	err = shape.addMessage(&l, message, messageTypeOf(goType), top)
	shape.HugeNumbers = nil // Those in embedded JSON are not parsed.
	return shape, err
}

type messageType struct {
	fields map[protowire.Number]fieldType
	// isMapEntry is set for the message that has a key as field 1, and its value as field 2.
	isMapEntry bool
	// holdsJSON is set for a message whose only field is JSON text.
	holdsJSON bool
	// isQuantity is set for a message whose only field is the text of a number.
	isQuantity bool
}

type fieldType struct {
	// message is nil for text and numbers.
	message          *messageType
	isList, isNumber bool
}

var (
	messageTypes sync.Map // reflect.Type to *messageType
	// textList is the message that wraps a list of strings in a map.
	textList = &messageType{fields: map[protowire.Number]fieldType{1: {isList: true}}}
)

func messageTypeOf(goType reflect.Type) *messageType {
	if known, ok := messageTypes.Load(goType); ok {
		return known.(*messageType)
	}
	message := describeMessage(goType, map[reflect.Type]*messageType{})
	messageTypes.Store(goType, message)
	return message
}

// describeMessage returns nil for a type that is not a message. seen ends the recursion of a type that contains itself.
func describeMessage(goType reflect.Type, seen map[reflect.Type]*messageType) *messageType {
	switch goType.Kind() {
	case reflect.Pointer:
		return describeMessage(goType.Elem(), seen)
	case reflect.Slice:
		if goType.Elem().Kind() == reflect.String {
			return textList
		}
		return nil
	case reflect.Struct:
	default:
		return nil
	}
	if known := seen[goType]; known != nil {
		return known
	}
	name := goType.Name()
	message := &messageType{
		fields:    map[protowire.Number]fieldType{},
		holdsJSON: name == "FieldsV1" || name == "RawExtension" || name == "JSON", isQuantity: name == "Quantity",
	}
	seen[goType] = message
	for field := range goType.Fields() {
		_, tag, _ := strings.Cut(field.Tag.Get("protobuf"), ",")
		tag, _, _ = strings.Cut(tag, ",")
		if number, err := strconv.Atoi(tag); err == nil {
			message.fields[protowire.Number(number)] = describeField(field.Type, seen)
		}
	}
	return message
}

func describeField(goType reflect.Type, seen map[reflect.Type]*messageType) fieldType {
	switch {
	case goType.Kind() == reflect.Map:
		entry := map[protowire.Number]fieldType{2: {message: describeMessage(goType.Elem(), seen)}}
		return fieldType{message: &messageType{fields: entry, isMapEntry: true}}
	case goType.Kind() == reflect.Slice && goType.Elem().Kind() != reflect.Uint8:
		item := goType.Elem()
		return fieldType{message: describeMessage(item, seen), isList: true, isNumber: item.Kind() <= reflect.Float64}
	}
	return fieldType{message: describeMessage(goType, seen)}
}

func (s *Shape) addMessage(l *Limits, data []byte, message *messageType, at position) error {
	if err := s.add(l, at); err != nil {
		return err
	}
	keyBytes := 0
	for len(data) > 0 {
		number, wireType, tagBytes := protowire.ConsumeTag(data)
		if tagBytes < 0 || message.isMapEntry && wireType != protowire.BytesType && message.fields[number].message != nil {
			return ErrInvalidProtobuf
		}
		var content []byte
		var size int
		if wireType == protowire.BytesType {
			content, size = protowire.ConsumeBytes(data[tagBytes:])
		} else {
			size = protowire.ConsumeFieldValue(number, wireType, data[tagBytes:])
		}
		if size < 0 {
			return ErrInvalidProtobuf
		}
		data = data[tagBytes+size:]
		if message.isMapEntry && number == 1 {
			keyBytes = len(content)
		}
		var err error
		switch {
		case message.isQuantity && isHugeNumber(content):
			err = ErrHugeQuantity
		case message.holdsJSON:
			err = s.addJSON(l, content, at)
		default:
			err = s.addField(l, content, message.fields[number], at.member(keyBytes))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// addField does not count a number or empty text outside a list. Encoders write every such field, and it takes no memory.
func (s *Shape) addField(l *Limits, content []byte, field fieldType, at position) error {
	at.isListItem = field.isList
	count := min(len(content), 1)
	switch {
	case field.message != nil:
		if field.message.isMapEntry {
			at.depth-- // The entry is no level in JSON.
		}
		return s.addMessage(l, content, field.message, at)
	case field.isNumber:
		count = max(len(content), 1) // Packed numbers take at least a byte each.
	case field.isList:
		count = 1
	}
	for range count {
		if err := s.add(l, at); err != nil {
			return err
		}
	}
	return nil
}
