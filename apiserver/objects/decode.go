package objects

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"

	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apiserver/pkg/storage"
	"k8s.io/apiserver/pkg/storage/value"
)

// decodedForm is the name of the object among the forms.
const decodedForm = "decoded"

var errPanicked = errors.New("decoding or encoding it ended in a panic")

// decode gives an object that is the caller's own.
func (r *Resource) decode(v *version) (o runtime.Object, err error) {
	defer func() { v.unreadable.Store(err != nil) }()
	data, _, err := r.c.Transformer.TransformFromStorage(r.ctx, v.kv.Value, value.DefaultContext(v.kv.Key))
	if err != nil {
		return nil, fmt.Errorf("decrypt %s of revision %d: %w", v.kv.Key, v.kv.ModRevision, err)
	}
	if o, err = runtime.Decode(r.c.Codec, data); err != nil {
		return nil, fmt.Errorf("decode %s of revision %d: %w", v.kv.Key, v.kv.ModRevision, err)
	}
	return o, storage.APIObjectVersioner{}.UpdateObject(o, uint64(v.rev))
}

// decoded gives the form with the object, which is shared.
func (r *Resource) decoded(v *version) (*form, error) {
	return v.form(decodedForm, func(f *form) (err error) {
		if f.object, err = r.decode(v); err == nil && dear(v.kv.Value, f.object) {
			r.c.Budget.pin(v, f, decodedSize(v, f.object))
		}
		return err
	})
}

// dear says whether decoding needs what may be slow, or gone the next time: a key, a KMS plugin, a conversion webhook. Such
// an object is kept for as long as it is current, as upstream's cache would, if the budget has room.
func dear(stored []byte, o runtime.Object) bool {
	if bytes.HasPrefix(stored, []byte("k8s:enc:")) {
		return true
	}
	_, custom := o.(runtime.Unstructured)
	return custom && !bytes.HasPrefix(stored, []byte(`{"apiVersion":"`+o.GetObjectKind().GroupVersionKind().GroupVersion().String()+`"`))
}

// keepDecoded is for readers who come again and need objects.
func (r *Resource) keepDecoded(v *version, f *form) { r.c.Budget.keep(v, f, decodedSize(v, f.object)) }

// decodedSize estimates what o takes from its stored size. It is about right for a pod, and for JSON as maps.
func decodedSize(v *version, o runtime.Object) int {
	if _, custom := o.(runtime.Unstructured); custom {
		return 8 * len(v.kv.Value)
	}
	return 4 * len(v.kv.Value)
}

// own gives an object that the caller may change.
func (r *Resource) own(v *version) (runtime.Object, error) {
	v.mu.Lock()
	f := named(v.kept, decodedForm)
	v.mu.Unlock()
	if f != nil {
		return f.object.DeepCopyObject(), nil
	}
	o, err := r.decode(v)
	if size := decodedSize(v, o); err == nil && dear(v.kv.Value, o) && r.c.Budget.canPin(size) {
		r.c.Budget.pin(v, &form{name: decodedForm, object: o.DeepCopyObject()}, size)
	}
	return o, err
}

// forEncoder gives an object whose kind may be set, which is all that an encoder changes.
func (r *Resource) forEncoder(v *version) (runtime.Object, error) {
	f, err := r.decoded(v)
	if err != nil {
		return nil, err
	}
	if _, custom := f.object.(runtime.Unstructured); custom {
		return f.object.DeepCopyObject(), nil // its kind is in a map
	}
	o := r.c.New()
	reflect.ValueOf(o).Elem().Set(reflect.ValueOf(f.object).Elem())
	return o, nil
}
