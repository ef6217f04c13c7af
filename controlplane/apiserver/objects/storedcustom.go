package objects

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"fmt"
	"hash/maphash"
	"strconv"
	"strings"
	"sync"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apiserver/pkg/storage/value"
)

const (
	storedCustomRepresentationName = "stored JSON"
	// maxKnownShapes limits the memory of Resource.unchangedShapes.
	maxKnownShapes = 1 << 10
)

var (
	shapeSeed = maphash.MakeSeed()
	// encoderStyle formats JSON as upstream's encoder writes a map.
	encoderStyle = jsonv2.JoinOptions(jsontext.ReorderRawObjects(true), jsontext.EscapeForHTML(true), jsontext.EscapeForJS(true))
	jsonDecoders = sync.Pool{New: func() any { return new(jsontext.Decoder) }}
)

// storedCustom is the stored JSON of a custom resource that is certain to decode without an error.
type storedCustom struct {
	// PartialObjectMetadata equals the metadata of the decoded object. A schema cannot prune it or give it defaults.
	metav1.PartialObjectMetadata
	beforeMetadata, afterMetadata []byte
	// shape is a hash of all that pruning and defaulting depend on: the structure, the field names and the types of the
	// values, and the whole metadata of nested objects, which is normalized if they are embedded resources.
	shape uint64
}

// readStoredCustom returns nil unless v is a custom resource that an API server stored unencrypted and in the served
// version. The result is shared and must not be modified.
func (r *Resource) readStoredCustom(v *version) *storedCustom {
	if !r.isCustom() || v.unreadable.Load() {
		return nil
	}
	f, _ := v.representation(storedCustomRepresentationName, func(f *representation) error { // A failure leaves f.object nil.
		stored := v.stored.Value()
		if !r.isStoredAsServed(stored) {
			return nil
		}
		// An encryption configuration without the identity provider refuses unencrypted values.
		if _, _, err := r.c.Transformer.TransformFromStorage(r.ctx, stored, value.DefaultContext(v.stored.Key())); err != nil {
			return err
		}
		if s, ok := parseStoredCustom(stored, r.exampleObject.GetObjectKind().GroupVersionKind()); ok {
			s.ResourceVersion = strconv.FormatInt(v.rev, 10)
			f.object = s
		}
		return nil
	})
	s, _ := f.object.(*storedCustom)
	return s
}

// parseStoredCustom returns false for JSON that upstream's encoder would not have written, or that upstream treats specially.
func parseStoredCustom(stored []byte, kind schema.GroupVersionKind) (_ *storedCustom, ok bool) {
	stored = bytes.TrimSuffix(stored, []byte("\n"))
	if !hasEncoderStyle(stored) {
		return nil, false
	}
	d := jsonDecoders.Get().(*jsontext.Decoder)
	defer jsonDecoders.Put(d)
	d.Reset(bytes.NewBuffer(stored), jsontext.AllowDuplicateNames(true)) // hasEncoderStyle has looked for duplicates.
	defer d.Reset(new(bytes.Buffer))
	if _, err := d.ReadToken(); err != nil {
		return nil, false
	}
	s, hasKind := &storedCustom{}, false
	var shape maphash.Hash // Its writes cannot fail.
	shape.SetSeed(shapeSeed)
	for d.PeekKind() != '}' {
		name, err := d.ReadValue()
		if err != nil {
			return nil, false
		}
		_, _ = shape.Write(name)
		switch name := string(name); {
		case name == `"metadata"`:
			ok = s.readMetadata(d, stored)
		case name == `"kind"`:
			token, err := d.ReadToken()
			hasKind = err == nil && token.Kind() == '"' && token.String() == kind.Kind
			ok = hasKind
		case name == `"items"`, strings.EqualFold(name, `"kind"`), name != `"apiVersion"` && strings.EqualFold(name, `"apiVersion"`):
			ok = false // Upstream takes the object for a list, or ignores the case when it looks for the type.
		default:
			ok = hashShape(&shape, d, false)
		}
		if !ok {
			return nil, false
		}
	}
	s.TypeMeta, s.shape = partialMetadataType, shape.Sum64()
	return s, hasKind && s.beforeMetadata != nil
}

// hasEncoderStyle reports whether b is valid JSON with the order, spacing and escapes of upstream's encoder.
func hasEncoderStyle(b []byte) bool {
	buffer := valueBuffers.Get().(*[]byte)
	defer valueBuffers.Put(buffer)
	formatted, err := jsontext.AppendFormat((*buffer)[:0], b, encoderStyle)
	if err != nil {
		return false
	}
	*buffer = formatted
	return bytes.Equal(formatted, b)
}

// readMetadata reads the next value of d, whose input is stored. It returns false if decoding would repair the metadata.
func (s *storedCustom) readMetadata(d *jsontext.Decoder, stored []byte) bool {
	metadata, err := d.ReadValue()
	if err != nil || jsonv2.Unmarshal(metadata, &s.ObjectMeta) != nil {
		return false
	}
	end := int(d.InputOffset())
	s.beforeMetadata, s.afterMetadata = stored[:end-len(metadata)], stored[end:]
	const zeroTime = `"0001-01-01T`
	return s.Generation != 0 && !bytes.Contains(metadata, []byte(zeroTime))
}

// hashShape adds the shape of the next value of d to h. It returns false for a number that decoding would not reproduce,
// and for metadata that is not an object, which fails to decode in an embedded resource.
func hashShape(h *maphash.Hash, d *jsontext.Decoder, inMetadata bool) bool {
	kind := d.PeekKind()
	if kind != '{' && kind != '[' {
		scalar, err := d.ReadValue()
		if kind == 'f' {
			kind = 't' // Both are booleans.
		}
		_ = h.WriteByte(byte(kind))
		if inMetadata {
			_, _ = h.Write(scalar)
		}
		_ = h.WriteByte(',')
		return err == nil && (kind != '0' || survivesDecoding(string(scalar)))
	}
	if _, err := d.ReadToken(); err != nil {
		return false
	}
	_ = h.WriteByte(byte(kind))
	for next := d.PeekKind(); next != '}' && next != ']'; next = d.PeekKind() {
		isMetadata := false
		if kind == '{' {
			name, err := d.ReadValue()
			if err != nil {
				return false
			}
			_, _ = h.Write(name)
			if isMetadata = string(name) == `"metadata"`; isMetadata && d.PeekKind() != '{' {
				return false
			}
		}
		if !hashShape(h, d, inMetadata || isMetadata) {
			return false
		}
	}
	_ = h.WriteByte('}')
	_, err := d.ReadToken()
	return err == nil
}

// survivesDecoding reports whether a number is encoded in the same way after upstream has decoded it, which is to an int64
// if possible.
func survivesDecoding(number string) bool {
	if _, err := strconv.ParseInt(number, 10, 64); err == nil {
		return number != "-0"
	}
	f, err := strconv.ParseFloat(number, 64)
	if err != nil {
		return false
	}
	encoded, err := json.Marshal(f)
	return err == nil && string(encoded) == number
}

// encode returns the stored JSON with the metadata of the decoded object.
func (s *storedCustom) encode() ([]byte, error) {
	metadata, err := json.Marshal(&s.ObjectMeta)
	if err != nil {
		return nil, err
	}
	b := append(make([]byte, 0, len(s.beforeMetadata)+len(metadata)+len(s.afterMetadata)+1), s.beforeMetadata...)
	if b, err = jsontext.AppendFormat(b, metadata, encoderStyle); err != nil {
		return nil, err
	}
	return append(b, s.afterMetadata...), nil
}

// encodeCustomAsJSON returns a new slice with the JSON of a custom resource. It does not decode v if decoding has left
// another object of the same shape unchanged. That stays true, because each revision of a schema has its own Resource.
func (r *Resource) encodeCustomAsJSON(v *version) ([]byte, error) {
	s := r.readStoredCustom(v)
	if s != nil && r.unchangedShapes.has(s.shape) {
		return s.encode()
	}
	f, err := r.decodedRepresentation(v)
	if err != nil {
		return nil, err
	}
	encoded, err := json.Marshal(f.object.(runtime.Unstructured).UnstructuredContent())
	if err != nil {
		return nil, fmt.Errorf("encode %s as JSON: %w", v.stored.Key(), err)
	}
	if s == nil || !bytes.HasSuffix(encoded, s.afterMetadata) {
		return encoded, nil
	}
	if stored, err := s.encode(); err == nil && bytes.Equal(stored, encoded) {
		r.unchangedShapes.add(s.shape, maxKnownShapes)
	}
	return encoded, nil
}
