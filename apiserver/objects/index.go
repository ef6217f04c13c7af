package objects

import (
	"slices"
	"strings"

	"k8s.io/apiserver/pkg/storage"
)

// indexed is the value of the index's field that a selector asks for.
func (r *Resource) indexed(p *storage.SelectionPredicate) (string, bool) {
	if r.field == "" || p.Field == nil || !slices.Contains(p.IndexFields, r.field) {
		return "", false
	}
	return p.Field.RequiresExactMatch(r.field)
}

// buildIndex makes the index, if there is none. The caller holds mu, here and below.
func (r *Resource) buildIndex() error {
	if r.index != nil {
		return nil
	}
	r.index = map[string]map[*version]struct{}{}
	for _, v := range r.current {
		if err := r.reindex(nil, v); err != nil {
			r.index = nil
			return err
		}
	}
	return nil
}

// reindex replaces a version by another; either may be nil.
func (r *Resource) reindex(before, now *version) error {
	if before != nil {
		leave(r.index, before.attributes.Load().trigger, before)
	}
	if now != nil {
		a, err := r.attributes(now)
		if err != nil {
			return err
		}
		enter(r.index, a.trigger, now)
	}
	return nil
}

// dropIndex is for an object that cannot be read: nobody knows whose it is, so all who select by the field are told.
func (r *Resource) dropIndex(err error) {
	r.index = nil
	for _, watchers := range r.byValue {
		for w := range watchers {
			r.end(w, unreadable(err))
		}
	}
}

// withValue are the current versions below a prefix that have a value of the field, in the order of their keys.
func (r *Resource) withValue(value, prefix string) ([]*version, error) {
	if err := r.buildIndex(); err != nil {
		return nil, err
	}
	var all []*version
	for v := range r.index[value] {
		if strings.HasPrefix(keyOf(v.kv), prefix) {
			all = append(all, v)
		}
	}
	slices.SortFunc(all, func(a, b *version) int { return strings.Compare(keyOf(a.kv), keyOf(b.kv)) })
	return all, nil
}

func enter[T comparable](sets map[string]map[T]struct{}, name string, member T) {
	if sets[name] == nil {
		sets[name] = map[T]struct{}{}
	}
	sets[name][member] = struct{}{}
}

func leave[T comparable](sets map[string]map[T]struct{}, name string, member T) {
	if delete(sets[name], member); len(sets[name]) == 0 {
		delete(sets, name)
	}
}
