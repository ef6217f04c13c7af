package objects

import (
	"encoding/binary"
	"fmt"
	"slices"
	"unique"

	"k8s.io/apiserver/pkg/storage"
)

// attributes holds the labels and fields of a version, for selectors. They live as long as the version, so they are
// packed: maps would take five times the memory.
type attributes struct {
	labels            unique.Handle[packedMap] // interned, because replicas have the same labels
	fields            packedMap
	indexedFieldValue string // the value of the indexed field
}

// attributes returns the attributes of v. It decodes v if they are not cached or the last decoding failed.
func (r *Resource) attributes(v *version) (*attributes, error) {
	if a := v.attributes.Load(); a != nil && !v.unreadable.Load() {
		return a, nil
	}
	f, err := r.decodedRepresentation(v)
	if err != nil {
		return nil, err
	}
	labels, fields, err := r.c.Attrs(f.object)
	if err != nil {
		return nil, fmt.Errorf("labels and fields of %s: %w", v.kv.Key, err)
	}
	a := &attributes{labels: unique.Make(pack(labels)), fields: pack(fields)}
	if r.indexerFunc != nil {
		a.indexedFieldValue = r.indexerFunc(f.object)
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
	if p.Label != nil && !p.Label.Empty() && !p.Label.Matches(a.labels.Value()) || p.Field != nil && !p.Field.Empty() && !p.Field.Matches(&a.fields) {
		return false, nil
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
