package objects

import (
	"bytes"
	"encoding/json"
	"fmt"

	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	cbor "k8s.io/apimachinery/pkg/runtime/serializer/cbor/direct"

	"github.com/tripod-cluster/tripod/apiserver/splice"
)

// listItems implements splice.Items. The items are encoded while the list is being sent.
type listItems struct {
	r        *Resource
	versions []*version
}

func (l listItems) Len() int { return len(l.versions) }

func (l listItems) Size(i int, format *splice.Format) (int, error) {
	v := l.versions[i]
	if isStoredInFormat(v, format) {
		return int(v.size.Load()), nil
	}
	b, err := l.r.encodeItem(v, format)
	return len(b), err
}

func (l listItems) Append(b []byte, i int, format *splice.Format) ([]byte, error) {
	v := l.versions[i]
	if isStoredInFormat(v, format) {
		s, _ := splitStoredProto(v.kv.Value) // cannot fail, because it succeeded before
		return s.appendObject(b, v.rev), nil
	}
	item, err := l.r.encodeItem(v, format)
	return append(b, item...), err
}

// isStoredInFormat reports whether the stored bytes of v are known to be in the given format.
func isStoredInFormat(v *version, format *splice.Format) bool {
	return format.MediaType == runtime.ContentTypeProtobuf && v.storedIn(format.APIVersion)
}

// encodeItem returns v encoded as a list item in the given format.
func (r *Resource) encodeItem(v *version, format *splice.Format) ([]byte, error) {
	f, err := v.representation(format.Name, func(f *representation) error {
		o, err := r.itemForAPIVersion(v, format.Version)
		if err != nil {
			return err
		}
		if f.bytes, err = marshal(o, format.MediaType); err != nil {
			return fmt.Errorf("encode %s as %s: %w", v.kv.Key, format.Name, err)
		}
		if format.MediaType == runtime.ContentTypeProtobuf {
			if s, ok := splitStoredProto(v.kv.Value); ok && string(s.apiVersion) == format.APIVersion && bytes.Equal(s.appendObject(make([]byte, 0, len(f.bytes)), v.rev), f.bytes) {
				r.markVerified(v, &s)
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	if !isStoredInFormat(v, format) {
		r.c.Budget.cache(v, f, cap(f.bytes))
	}
	return f.bytes, nil
}

// itemForAPIVersion returns the value to marshal for a list item in an API version. It shares memory with the decoded object.
func (r *Resource) itemForAPIVersion(v *version, gv schema.GroupVersion) (any, error) {
	if _, custom := r.exampleObject.(runtime.Unstructured); custom {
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
	if o, err = r.scheme.UnsafeConvertToVersion(o, gv); err != nil {
		return nil, fmt.Errorf("convert %s to %s: %w", v.kv.Key, gv, err)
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
	}
	m, ok := o.(interface{ Marshal() ([]byte, error) })
	if !ok {
		return nil, fmt.Errorf("%T cannot be encoded as protobuf", o)
	}
	return m.Marshal()
}

// canEncodeItems reports whether this package can encode the resource's list items itself.
func (r *Resource) canEncodeItems() bool {
	_, custom := r.exampleObject.(runtime.Unstructured)
	return !r.c.Decorated && (custom || r.scheme != nil)
}
