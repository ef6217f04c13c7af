package objects

import (
	"encoding/binary"
	"fmt"
	"slices"
	"unique"

	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apiserver/pkg/storage"
)

// attributes holds the labels and fields of a version, for selectors. They live as long as the version, so they are
// packed: maps would take five times the memory.
type attributes struct {
	labels            unique.Handle[packedMap] // interned, because replicas have the same labels
	indexedFieldValue unique.Handle[string]
	// decoded is nil if the attributes were read from the stored bytes. The other fields are then read on demand.
	decoded *decodedAttributes
}

// decodedAttributes holds the attributes that come from a decoded object.
type decodedAttributes struct {
	fields         packedMap
	needsDecorator bool
	isList         bool // a custom resource with an array named items, which upstream takes for a list
}

// needsDecorator reports whether the registry would change v, whose attributes must have been computed.
func (v *version) needsDecorator() bool {
	d := v.attributes.Load().decoded
	return d != nil && d.needsDecorator
}

// isList reports whether upstream takes v, whose attributes must have been computed, for a list.
func (v *version) isList() bool {
	d := v.attributes.Load().decoded
	return d != nil && d.isList
}

// attributes returns the attributes of v. It computes them if they are not cached or the last decoding failed.
func (r *Resource) attributes(v *version) (*attributes, error) {
	if a := v.attributes.Load(); a != nil && !v.unreadable.Load() {
		return a, nil
	}
	if r.readStoredPod(v, func(p storedPod) bool { return v.setPodAttributes(&p) }) {
		return v.attributes.Load(), nil
	}
	if s := r.readStoredCustom(v); s != nil {
		v.attributes.CompareAndSwap(nil, &attributes{labels: unique.Make(pack(s.Labels))})
		return v.attributes.Load(), nil
	}
	return r.decodeAttributes(v)
}

// setPodAttributes sets the attributes of v from its bytes, and reports whether v has attributes afterwards.
func (v *version) setPodAttributes(p *storedPod) bool {
	if v.attributes.Load() != nil {
		return true
	}
	labels, hasLabels := p.appendLabels(make([]byte, 0, 512))
	node, hasNode := fieldContent(p.spec, nodeNameField)
	if !hasLabels || !hasNode {
		return false
	}
	v.attributes.CompareAndSwap(nil, &attributes{labels: unique.Make(packedMap(labels)), indexedFieldValue: unique.Make(string(node))})
	return true
}

func (r *Resource) decodeAttributes(v *version) (*attributes, error) {
	f, err := r.decodedRepresentation(v)
	if err != nil {
		return nil, err
	}
	labels, selectable, err := r.c.Attrs(f.object)
	if err != nil {
		return nil, fmt.Errorf("labels and fields of %s: %w", v.stored.Key(), err)
	}
	a := &attributes{labels: unique.Make(pack(labels)), decoded: &decodedAttributes{fields: pack(selectable), isList: r.isCustom() && meta.IsListType(f.object)}}
	a.decoded.needsDecorator = r.c.Decorated && (r.c.NeedsDecorator == nil || r.c.NeedsDecorator(f.object))
	if r.indexerFunc != nil {
		a.indexedFieldValue = unique.Make(r.indexerFunc(f.object))
	}
	v.attributes.Store(a)
	return a, nil
}

// matches reports whether v matches the selectors of p.
func (r *Resource) matches(p *storage.SelectionPredicate, v *version) (bool, error) {
	a, err := r.attributes(v)
	if err != nil {
		return false, err
	}
	if p.Label != nil && !p.Label.Empty() && !p.Label.Matches(a.labels.Value()) {
		return false, nil
	}
	if p.Field != nil && !p.Field.Empty() {
		if ok, err := r.matchesFields(p.Field, v, a); !ok {
			return false, err
		}
	}
	if p.ShardSelector == nil || p.ShardSelector.Empty() {
		return true, nil
	}
	f, err := r.decodedRepresentation(v)
	if err != nil {
		return false, err
	}
	return p.MatchesSharding(f.object)
}

func (r *Resource) matchesFields(selector fields.Selector, v *version, a *attributes) (_ bool, err error) {
	if a.decoded == nil && !r.isCustom() {
		stored := storedPodFields{r: r, v: v}
		if ok := selector.Matches(&stored); !stored.needsDecoding {
			return ok, nil
		}
	}
	if a.decoded == nil {
		if a, err = r.decodeAttributes(v); err != nil {
			return false, err
		}
	}
	return selector.Matches(&a.decoded.fields), nil
}

// storedPodFields gives a selector the fields of a pod from its stored bytes.
type storedPodFields struct {
	r             *Resource
	v             *version
	needsDecoding bool // a field could not be read, so the selector's result is meaningless
}

func (f *storedPodFields) Has(name string) bool {
	f.Get(name)
	return true
}

func (f *storedPodFields) Get(name string) (value string) {
	if name == nodeNameSelector {
		return f.v.attributes.Load().indexedFieldValue.Value()
	}
	if !f.r.readStoredPod(f.v, func(p storedPod) (ok bool) {
		value, ok = p.selectableField(name)
		return ok
	}) {
		f.needsDecoding = true
	}
	return value
}

// packedMap is a string map, encoded as alternating length-prefixed keys and values in key order.
type packedMap string

func pack(m map[string]string) packedMap {
	keys, b := make([]string, 0, 16), make([]byte, 0, 512)
	for k := range m {
		keys = append(keys, k)
	}
	slices.Sort(keys)
	for _, k := range keys {
		b = append(binary.AppendUvarint(b, uint64(len(k))), k...)
		b = append(binary.AppendUvarint(b, uint64(len(m[k]))), m[k]...)
	}
	return packedMap(b)
}

// cutFirstString returns the first string and the rest.
func (p packedMap) cutFirstString() (string, packedMap) {
	n, i := 0, 0
	for more := true; more; i++ {
		n |= int(p[i]&0x7f) << (7 * i)
		more = p[i] >= 0x80
	}
	return string(p[i : i+n]), p[i+n:]
}

func (p packedMap) Lookup(key string) (string, bool) {
	for p != "" {
		var k, v string
		k, p = p.cutFirstString()
		if v, p = p.cutFirstString(); k == key {
			return v, true
		}
	}
	return "", false
}

func (p packedMap) Has(key string) bool {
	_, has := p.Lookup(key)
	return has
}

func (p packedMap) Get(key string) string {
	v, _ := p.Lookup(key)
	return v
}
