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

// decodedRepresentationName is the name of the representation that holds the decoded object.
const decodedRepresentationName = "decoded"

var errPanicked = errors.New("decoding or encoding the object panicked")

// isCustom reports whether the resource is defined by a CRD.
func (r *Resource) isCustom() bool {
	_, custom := r.exampleObject.(runtime.Unstructured)
	return custom
}

// decode decrypts and decodes v into a new object, which the caller owns.
func (r *Resource) decode(v *version) (o runtime.Object, err error) {
	defer func() { v.unreadable.Store(err != nil) }()
	data, _, err := r.c.Transformer.TransformFromStorage(r.ctx, v.stored.Value(), value.DefaultContext(v.stored.Key()))
	if err != nil {
		return nil, fmt.Errorf("decrypt %s of revision %d: %w", v.stored.Key(), v.stored.ModRevision(), err)
	}
	if o, err = runtime.Decode(r.c.Codec, data); err != nil {
		return nil, fmt.Errorf("decode %s of revision %d: %w", v.stored.Key(), v.stored.ModRevision(), err)
	}
	return o, storage.APIObjectVersioner{}.UpdateObject(o, uint64(v.rev))
}

// decodedRepresentation returns the representation with the decoded object, which is shared and must not be modified.
func (r *Resource) decodedRepresentation(v *version) (*representation, error) {
	return v.representation(decodedRepresentationName, func(f *representation) (err error) {
		if f.object, err = r.decode(v); err == nil && r.costlyToDecode(v) {
			r.c.Budget.pin(v, f, decodedSize(v, f.object))
			if r.isCustom() { // Each watch that lags or resumes would otherwise call the conversion webhook again.
				r.c.Budget.cacheHistory(v, f, decodedSize(v, f.object))
			}
		}
		return err
	})
}

// costlyToDecode reports whether decoding depends on something that may be slow or unavailable later: an encryption
// key, a KMS plugin or a conversion webhook. If the budget allows, such an object is cached for as long as it is
// current, as in upstream's watch cache.
func (r *Resource) costlyToDecode(v *version) bool {
	if v.verifiedAPIVersion.Load() != nil { // This is plain protobuf, so the value need not be expanded.
		return false
	}
	stored := v.stored.Value()
	if bytes.HasPrefix(stored, []byte("k8s:enc:")) {
		keys, ok := r.c.Transformer.(PermanentKeys)
		return !ok || !keys.HasPermanentKey(stored)
	}
	return r.isCustom() && !r.isStoredAsServed(stored)
}

// PermanentKeys is an optional interface of Config.Transformer.
type PermanentKeys interface {
	// HasPermanentKey reports whether the key of an encrypted value, once used, stays in memory until the process ends.
	HasPermanentKey(stored []byte) bool
}

// isStoredAsServed reports whether the value of a custom resource is unencrypted JSON that needs no conversion.
func (r *Resource) isStoredAsServed(stored []byte) bool {
	return bytes.HasPrefix(stored, []byte(`{"apiVersion":"`+r.exampleObject.GetObjectKind().GroupVersionKind().GroupVersion().String()+`"`))
}

// cacheDecoded caches the decoded object, for requests that are likely to be repeated.
func (r *Resource) cacheDecoded(v *version, f *representation) {
	r.c.Budget.cache(v, f, decodedSize(v, f.object))
}

// decodedSize estimates the memory of o from its stored size. The factors fit a pod, and JSON that is decoded into
// maps.
func decodedSize(v *version, o runtime.Object) int {
	if _, custom := o.(runtime.Unstructured); custom {
		return 8 * v.stored.ValueLen()
	}
	return 4 * v.stored.ValueLen()
}

// mutableCopy returns an object that the caller may modify.
func (r *Resource) mutableCopy(v *version) (runtime.Object, error) {
	v.mu.Lock()
	f := findByName(v.cached, decodedRepresentationName)
	v.mu.Unlock()
	if f != nil {
		return f.object.DeepCopyObject(), nil
	}
	o, err := r.decode(v)
	if size := decodedSize(v, o); err == nil && r.costlyToDecode(v) && r.c.Budget.canPin(size) {
		r.c.Budget.pin(v, &representation{name: decodedRepresentationName, object: o.DeepCopyObject()}, size)
	}
	return o, err
}

// copyForEncoder returns a copy whose GroupVersionKind may be set, which is the only thing that an encoder changes.
func (r *Resource) copyForEncoder(v *version) (runtime.Object, error) {
	f, err := r.decodedRepresentation(v)
	if err != nil {
		return nil, err
	}
	if _, custom := f.object.(runtime.Unstructured); custom {
		return f.object.DeepCopyObject(), nil // a shallow copy would share the map that holds the kind
	}
	o := r.c.New()
	reflect.ValueOf(o).Elem().Set(reflect.ValueOf(f.object).Elem())
	return o, nil
}
