package objects

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"

	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	cbor "k8s.io/apimachinery/pkg/runtime/serializer/cbor/direct"

	"github.com/tripod-cluster/tripod/controlplane/apiserver/splice"
)

// listItems implements splice.Items. The items are encoded while the list is being sent.
type listItems struct {
	r        *Resource
	versions []*version
}

func (l listItems) Len() int { return len(l.versions) }

func (l listItems) Size(i int, format *splice.Format) (int, error) {
	v := l.versions[i]
	if l.r.isStoredInFormat(v, format) {
		return int(v.size.Load()), nil
	}
	b, err := l.r.encodeItem(v, format)
	return len(b), err
}

func (l listItems) Append(b []byte, i int, format *splice.Format) ([]byte, error) {
	v := l.versions[i]
	if l.r.isStoredInFormat(v, format) {
		buffer := valueBuffers.Get().(*[]byte)
		defer valueBuffers.Put(buffer)
		s, _ := splitStoredProto(v.stored.ValueUsing(buffer)) // cannot fail, because it succeeded before
		return s.appendObject(b, v.rev), nil
	}
	item, err := l.r.encodeItem(v, format)
	return append(b, item...), err
}

// isStoredInFormat reports whether the stored bytes of v are known to be in the given format.
func (r *Resource) isStoredInFormat(v *version, format *splice.Format) bool {
	return format.MediaType == runtime.ContentTypeProtobuf && format.Conversion == "" && r.isVerified(v) && v.storedIn(format.APIVersion)
}

// encodeItem returns v encoded as a list item in the given format.
func (r *Resource) encodeItem(v *version, format *splice.Format) ([]byte, error) {
	f, err := v.representation(format.Name, func(f *representation) (err error) {
		if r.isCustom() && format.MediaType == runtime.ContentTypeJSON && format.Conversion == "" {
			f.bytes, err = r.encodeCustomAsJSON(v)
			return err
		}
		o, err := r.itemToMarshal(v, format)
		if err != nil {
			return err
		}
		if f.bytes, err = marshal(o, format.MediaType); err != nil {
			return fmt.Errorf("encode %s as %s: %w", v.stored.Key(), format.Name, err)
		}
		if format.MediaType == runtime.ContentTypeProtobuf && format.Conversion == "" {
			if s, ok := splitStoredProto(v.stored.Value()); ok && string(s.apiVersion) == format.APIVersion && bytes.Equal(s.appendObject(make([]byte, 0, len(f.bytes)), v.rev), f.bytes) {
				r.markVerified(v, &s)
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	if !r.isStoredInFormat(v, format) {
		r.c.Budget.cache(v, f, cap(f.bytes))
	}
	return f.bytes, nil
}

// itemToMarshal returns the value to marshal for a list item. It shares memory with the decoded object.
func (r *Resource) itemToMarshal(v *version, format *splice.Format) (any, error) {
	if format.Conversion == splice.Metadata {
		return r.partialMetadata(v)
	}
	if r.isCustom() {
		f, err := r.decodedRepresentation(v) // no conversion: each version of a custom resource has its own storage
		if err != nil {
			return nil, err
		}
		return f.object.(runtime.Unstructured).UnstructuredContent(), nil
	}
	o, err := r.copyForEncoder(v)
	if err != nil {
		return nil, err
	}
	if o, err = r.scheme.UnsafeConvertToVersion(o, format.Version); err != nil {
		return nil, fmt.Errorf("convert %s to %s: %w", v.stored.Key(), format.Version, err)
	}
	o.GetObjectKind().SetGroupVersionKind(schema.GroupVersionKind{}) // list items omit their kind
	return o, nil
}

func marshal(o any, mediaType string) ([]byte, error) {
	switch mediaType {
	case runtime.ContentTypeJSON:
		return json.Marshal(o)
	case runtime.ContentTypeCBOR:
		return cbor.Marshal(o)
	case runtime.ContentTypeYAML:
		return splice.MarshalYAMLItem(o)
	}
	m, ok := o.(interface{ Marshal() ([]byte, error) })
	if !ok {
		return nil, fmt.Errorf("%T cannot be encoded as protobuf", o)
	}
	return m.Marshal()
}

// canEncodeItems reports whether this package can encode the versions as list items itself.
func (r *Resource) canEncodeItems(versions []*version) bool {
	return (r.isCustom() || r.scheme != nil) && (!r.c.Decorated || !slices.ContainsFunc(versions, (*version).needsDecorator))
}
