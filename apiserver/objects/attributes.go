package objects

import (
	"encoding/binary"
	"fmt"
	"slices"
	"unique"

	"k8s.io/apiserver/pkg/storage"
)

// attributes are what selectors see of a version. They stay with it, so they are small: maps would take five times as much.
type attributes struct {
	labels  unique.Handle[pairs] // replicas have the same
	fields  pairs
	trigger string // the value of the index's field
}

// attributes gives those of v, unless it is known that it cannot be decoded.
func (r *Resource) attributes(v *version) (*attributes, error) {
	if a := v.attributes.Load(); a != nil && !v.unreadable.Load() {
		return a, nil
	}
	f, err := r.decoded(v)
	if err != nil {
		return nil, err
	}
	labels, fields, err := r.c.Attrs(f.object)
	if err != nil {
		return nil, fmt.Errorf("labels and fields of %s: %w", v.kv.Key, err)
	}
	a := &attributes{labels: unique.Make(pack(labels)), fields: pack(fields)}
	if r.trigger != nil {
		a.trigger = r.trigger(f.object)
	}
	v.attributes.Store(a)
	return a, nil
}

// matches says whether the selectors of p select v.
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
	f, err := r.decoded(v)
	if err != nil {
		return false, err
	}
	return p.MatchesSharding(f.object)
}

// pairs are keys and values in turn, in the order of the keys, each behind its length.
type pairs string

func pack(m map[string]string) pairs {
	keys, b := make([]string, 0, 16), make([]byte, 0, 512)
	for k := range m {
		keys = append(keys, k)
	}
	slices.Sort(keys)
	for _, k := range keys {
		b = append(binary.AppendUvarint(b, uint64(len(k))), k...)
		b = append(binary.AppendUvarint(b, uint64(len(m[k]))), m[k]...)
	}
	return pairs(b)
}

// cut takes the first string off.
func (p pairs) cut() (string, pairs) {
	n, i := 0, 0
	for more := true; more; i++ {
		n |= int(p[i]&0x7f) << (7 * i)
		more = p[i] >= 0x80
	}
	return string(p[i : i+n]), p[i+n:]
}

func (p pairs) Lookup(key string) (string, bool) {
	for p != "" {
		var k, v string
		k, p = p.cut()
		if v, p = p.cut(); k == key {
			return v, true
		}
	}
	return "", false
}

func (p pairs) Has(key string) bool {
	_, has := p.Lookup(key)
	return has
}

func (p pairs) Get(key string) string {
	v, _ := p.Lookup(key)
	return v
}
