package writeroutes

import (
	"crypto/sha256"
	"reflect"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/managedfields"
	"k8s.io/utils/lru"
	"sigs.k8s.io/structured-merge-diff/v6/fieldpath"
	"sigs.k8s.io/structured-merge-diff/v6/typed"
)

const (
	// minSkippedBytes is the size from which it is cheaper to scan an entry's field set than to decode and encode it.
	minSkippedBytes = 200
	// maxUpdateManagers is the number of entries beyond which upstream merges the oldest.
	maxUpdateManagers = 10
)

// placeholder stands in for a field set that an update does not change. It names a field that no kind has.
var placeholder = metav1.NewFieldsV1(`{"f:-":{}}`)

// stableSets has the stableSetKey of field sets that the field manager has decoded and encoded to the same bytes. Such a set is
// valid, canonical and consistent with the schema. The cache takes up to 1 MiB.
var stableSets = lru.New(4096)

type stableSetKey struct {
	schema managedfields.TypeConverter
	digest [sha256.Size]byte
}

// trackUpdate sets the managed fields of updated, which has none, as upstream's field manager does for a write other than
// apply. It returns false if it cannot.
func (r *resource) trackUpdate(live, updated object, manager string) bool {
	entries := live.GetManagedFields()
	if updated.GetManagedFields() != nil || !r.hasOnlyOwnVersion(entries) {
		return false
	}
	before, after := r.toVersioned(live), r.toVersioned(updated)
	if before == nil || after == nil {
		return false
	}
	r.layout.dropEqualFields(reflect.ValueOf(before).Elem(), reflect.ValueOf(after).Elem())
	before.SetUID(live.GetUID()) // Without a UID, the field manager would take the write for a creation.
	after.SetUID(updated.GetUID())
	u := trackedUpdate{resource: r, own: metav1.ManagedFieldsEntry{Manager: manager, Operation: metav1.ManagedFieldsOperationUpdate, Subresource: r.scope.Subresource}}
	before.SetManagedFields(u.skipUnchangedSets(entries, before, after))
	tracked, err := r.scope.FieldManager.Update(before, after, manager)
	if err != nil {
		return false
	}
	result := tracked.(object).GetManagedFields()
	if !u.restoreSkippedSets(result) {
		return false
	}
	updated.SetManagedFields(result)
	return true
}

// hasOnlyOwnVersion reports whether the field manager will convert no object to another API version, for which it needs all
// fields.
func (r *resource) hasOnlyOwnVersion(entries []metav1.ManagedFieldsEntry) bool {
	version := r.scope.Kind.GroupVersion().String()
	return !slices.ContainsFunc(entries, func(e metav1.ManagedFieldsEntry) bool { return e.APIVersion != version })
}

// toVersioned converts an internal object, without its managed fields. The result shares memory with it, and is nil if the
// conversion fails.
func (r *resource) toVersioned(internal object) object {
	converted, err := r.scope.UnsafeConvertor.ConvertToVersion(internal, r.scope.Kind.GroupVersion())
	if err != nil || converted == runtime.Object(internal) {
		return nil
	}
	versioned := converted.(object)
	versioned.SetManagedFields(nil)
	return versioned
}

// trackedUpdate gives the field manager a placeholder for each field set that would come out as it went in. The field
// manager still sets the times and the order of all entries.
type trackedUpdate struct {
	*resource
	own metav1.ManagedFieldsEntry // identifies the writer's entry
	// changed has the paths that the update adds or modifies, and removed those that it removes.
	changed, removed *pathTree
	skipped, unknown []metav1.ManagedFieldsEntry // unknown are the large entries that are not in stableSets
}

func (u *trackedUpdate) skipUnchangedSets(entries []metav1.ManagedFieldsEntry, before, after object) []metav1.ManagedFieldsEntry {
	if len(entries) >= maxUpdateManagers || hasDuplicateManagers(entries) {
		return entries
	}
	entries = slices.Clone(entries)
	for i, entry := range entries {
		switch {
		case len(entry.FieldsV1.GetRawBytes()) < minSkippedBytes:
		case !u.isStable(entry):
			u.unknown = append(u.unknown, entry)
		case u.compare(before, after) && u.keeps(entry):
			u.skipped, entries[i].FieldsV1 = append(u.skipped, entry), placeholder
		}
	}
	return entries
}

func (u *trackedUpdate) keyOf(entry metav1.ManagedFieldsEntry) stableSetKey {
	return stableSetKey{u.converter, sha256.Sum256(entry.FieldsV1.GetRawBytes())}
}

func (u *trackedUpdate) isStable(entry metav1.ManagedFieldsEntry) bool {
	_, ok := stableSets.Get(u.keyOf(entry))
	return ok
}

// compare sets changed and removed on its first call, and reports whether they are known.
func (u *trackedUpdate) compare(before, after object) bool {
	if u.changed != nil {
		return u.removed != nil
	}
	old, oldErr := u.converter.ObjectToTyped(before, typed.AllowDuplicates)
	updated, updatedErr := u.converter.ObjectToTyped(after, typed.AllowDuplicates)
	if oldErr != nil || updatedErr != nil {
		return false
	}
	difference, err := old.Compare(updated)
	if err != nil {
		return false
	}
	difference.FilterFields(u.resetFields[fieldpath.APIVersion(u.scope.Kind.GroupVersion().String())])
	u.changed, u.removed = newPathTree(difference.Modified.Union(difference.Added)), newPathTree(difference.Removed)
	return u.changed != nil && u.removed != nil
}

// keeps reports whether an entry's field set stays the same. The writer takes the changed paths from all other managers,
// and everyone loses the removed paths.
func (u *trackedUpdate) keeps(entry metav1.ManagedFieldsEntry) bool {
	wantChanged := 0
	if sameManager(entry, u.own) {
		wantChanged = u.changed.size
	}
	return u.changed.countIn(entry.FieldsV1) == wantChanged && u.removed.countIn(entry.FieldsV1) == 0
}

// restoreSkippedSets also records the sets that have proved stable.
func (u *trackedUpdate) restoreSkippedSets(result []metav1.ManagedFieldsEntry) bool {
	for _, entry := range u.unknown {
		if i := indexOfManager(result, entry); i >= 0 && result[i].FieldsV1.Equal(*entry.FieldsV1) {
			stableSets.Add(u.keyOf(entry), nil)
		}
	}
	for _, entry := range u.skipped {
		// The writer does not get back a changed path that upstream never tracks, such as the generation.
		i := indexOfManager(result, entry)
		if i < 0 || sameManager(entry, u.own) && u.changed.countIn(result[i].FieldsV1) != u.changed.size {
			return false
		}
		result[i].FieldsV1 = entry.FieldsV1.DeepCopy()
	}
	return true
}

// sameManager ignores the API version.
func sameManager(a, b metav1.ManagedFieldsEntry) bool {
	return a.Manager == b.Manager && a.Operation == b.Operation && a.Subresource == b.Subresource
}

func indexOfManager(entries []metav1.ManagedFieldsEntry, manager metav1.ManagedFieldsEntry) int {
	return slices.IndexFunc(entries, func(e metav1.ManagedFieldsEntry) bool { return sameManager(e, manager) })
}

func hasDuplicateManagers(entries []metav1.ManagedFieldsEntry) bool {
	type managerID struct {
		name, subresource string
		operation         metav1.ManagedFieldsOperationType
	}
	seen := map[managerID]bool{}
	for _, e := range entries {
		seen[managerID{e.Manager, e.Subresource, e.Operation}] = true
	}
	return len(seen) < len(entries)
}
