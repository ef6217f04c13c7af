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

// items are those of a list, which are encoded while it is sent.
type items struct {
	r        *Resource
	versions []*version
}

func (l items) Len() int { return len(l.versions) }

func (l items) Size(i int, as *splice.Format) (int, error) {
	v := l.versions[i]
	if storedAs(v, as) {
		return int(v.size.Load()), nil
	}
	b, err := l.r.item(v, as)
	return len(b), err
}

func (l items) Append(b []byte, i int, as *splice.Format) ([]byte, error) {
	v := l.versions[i]
	if storedAs(v, as) {
		s, _ := cutStored(v.kv.Value) // as it was before
		return s.appendObject(b, v.rev), nil
	}
	item, err := l.r.item(v, as)
	return append(b, item...), err
}

// storedAs says whether the stored bytes of v are known to be those of a format.
func storedAs(v *version, as *splice.Format) bool {
	return as.MediaType == runtime.ContentTypeProtobuf && v.storedIn(as.APIVersion)
}

// item is v as a list in a format has it.
func (r *Resource) item(v *version, as *splice.Format) ([]byte, error) {
	f, err := v.form(as.Name, func(f *form) error {
		o, err := r.versioned(v, as.Version)
		if err != nil {
			return err
		}
		if f.bytes, err = marshal(o, as.MediaType); err != nil {
			return fmt.Errorf("encode %s as %s: %w", v.kv.Key, as.Name, err)
		}
		if as.MediaType == runtime.ContentTypeProtobuf {
			if s, ok := cutStored(v.kv.Value); ok && string(s.apiVersion) == as.APIVersion && bytes.Equal(s.appendObject(make([]byte, 0, len(f.bytes)), v.rev), f.bytes) {
				r.trust(v, &s)
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	if !storedAs(v, as) {
		r.c.Budget.keep(v, f, cap(f.bytes))
	}
	return f.bytes, nil
}

// versioned is what is marshalled for an item in a version of the API. It shares memory with the decoded object.
func (r *Resource) versioned(v *version, gv schema.GroupVersion) (any, error) {
	if _, custom := r.example.(runtime.Unstructured); custom {
		f, err := r.decoded(v) // each version of a custom resource has a storage of its own
		if err != nil {
			return nil, err
		}
		return f.object.(runtime.Unstructured).UnstructuredContent(), nil
	}
	o, err := r.forEncoder(v)
	if err != nil {
		return nil, err
	}
	if o, err = r.scheme.UnsafeConvertToVersion(o, gv); err != nil {
		return nil, fmt.Errorf("convert %s to %s: %w", v.kv.Key, gv, err)
	}
	o.GetObjectKind().SetGroupVersionKind(schema.GroupVersionKind{}) // the list tells it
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
		return nil, fmt.Errorf("a %T has no protobuf", o)
	}
	return m.Marshal()
}

// encodable says whether items can be made here.
func (r *Resource) encodable() bool {
	_, custom := r.example.(runtime.Unstructured)
	return !r.c.Decorated && (custom || r.scheme != nil)
}
