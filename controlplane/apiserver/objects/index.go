package objects

import (
	"maps"
	"slices"
	"strings"

	"k8s.io/apiserver/pkg/storage"
)

// indexValue returns the value of the indexed field that a selector requires, if any.
func (r *Resource) indexValue(p *storage.SelectionPredicate) (string, bool) {
	if r.indexField == "" || p.Field == nil || !slices.Contains(p.IndexFields, r.indexField) {
		return "", false
	}
	return p.Field.RequiresExactMatch(r.indexField)
}

// buildIndex builds the index if it does not exist. The caller holds mu, as for all functions below.
func (r *Resource) buildIndex() error {
	if r.versionsByIndexValue != nil {
		return nil
	}
	r.rebuilds.Add(1)
	defer r.rebuilds.Add(-1)
	all := slices.AppendSeq(make([]*version, 0, len(r.currentByKey)), maps.Values(r.currentByKey))
	r.prefetchAttributes(r.ctx, all)
	r.versionsByIndexValue = map[string]map[*version]struct{}{}
	for _, v := range all {
		if err := r.reindex(nil, v); err != nil {
			r.versionsByIndexValue = nil
			return err
		}
	}
	return nil
}

// reindex replaces one version with another in the index. Either may be nil.
func (r *Resource) reindex(before, after *version) error {
	if before != nil {
		removeFromSet(r.versionsByIndexValue, before.attributes.Load().indexedFieldValue.Value(), before)
	}
	if after != nil {
		a, err := r.attributes(after)
		if err != nil {
			return err
		}
		addToSet(r.versionsByIndexValue, a.indexedFieldValue.Value(), after)
	}
	return nil
}

// dropIndex discards the index after an object failed to decode. The object's field value is unknown, so every watch
// that selects by the field ends with an error.
func (r *Resource) dropIndex(err error) {
	r.versionsByIndexValue = nil
	for _, watchers := range r.watchersByIndexValue {
		for w := range watchers {
			r.endWatch(w, undecodableChangeError(err))
		}
	}
}

// lookupIndex returns the current versions under prefix whose indexed field has the value, sorted by key.
func (r *Resource) lookupIndex(value, prefix string) ([]*version, error) {
	if err := r.buildIndex(); err != nil {
		return nil, err
	}
	var all []*version
	for v := range r.versionsByIndexValue[value] {
		if strings.HasPrefix(v.stored.Key(), prefix) {
			all = append(all, v)
		}
	}
	slices.SortFunc(all, func(a, b *version) int { return strings.Compare(a.stored.Key(), b.stored.Key()) })
	return all, nil
}

func addToSet[T comparable](sets map[string]map[T]struct{}, name string, member T) {
	if sets[name] == nil {
		sets[name] = map[T]struct{}{}
	}
	sets[name][member] = struct{}{}
}

func removeFromSet[T comparable](sets map[string]map[T]struct{}, name string, member T) {
	if delete(sets[name], member); len(sets[name]) == 0 {
		delete(sets, name)
	}
}
