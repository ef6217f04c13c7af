package writeroutes

import (
	"bytes"
	"net/http"
	"reflect"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/managedfields"
	auditinternal "k8s.io/apiserver/pkg/apis/audit"
	"k8s.io/apiserver/pkg/audit"
	"k8s.io/apiserver/pkg/endpoints/handlers"
	"sigs.k8s.io/structured-merge-diff/v6/fieldpath"
	"sigs.k8s.io/structured-merge-diff/v6/typed"

	"github.com/tripod-cluster/tripod/controlplane/apiserver/internal/applyjson"
)

// newApplyShortcut gives scope a field manager for this request.
func (r *resource) newApplyShortcut(req *http.Request, body []byte, scope *handlers.RequestScope) shortcut {
	converter := &applyConverter{TypeConverter: r.converter}
	manager, err := r.newFieldManager(converter)
	if err != nil {
		return nil
	}
	scope.FieldManager = manager
	if audit.AuditContextFrom(req.Context()).GetEventLevel().GreaterOrEqual(auditinternal.LevelRequest) {
		return nil // The audit event would have the stub.
	}
	if converter.body = applyjson.Replace(req, body, scope.Kind); converter.body == nil {
		return nil
	}
	if _, hasHollowItem := inspectItems(converter.body.Content); hasHollowItem {
		return nil
	}
	return applyShortcut{r}
}

// applyConverter puts the decoded body in the place of its stub. It also leaves the managed fields out of the live object,
// because the merge would convert them several times, and the field manager replaces them afterwards.
type applyConverter struct {
	managedfields.TypeConverter
	body *applyjson.Body // nil if the body was not replaced
}

func (c *applyConverter) ObjectToTyped(o runtime.Object, options ...typed.ValidationOptions) (*typed.TypedValue, error) {
	switch converted := o.(type) {
	case *unstructured.Unstructured:
		c.body.Fill(converted)
	case object:
		if !slices.ContainsFunc(converted.GetManagedFields(), mayOwnManagedFields) {
			o = withManagedFields(converted, nil)
		}
	}
	return c.TypeConverter.ObjectToTyped(o, options...)
}

// mayOwnManagedFields can be true for an entry that a client has written.
func mayOwnManagedFields(entry metav1.ManagedFieldsEntry) bool {
	return bytes.Contains(entry.FieldsV1.GetRawBytes(), []byte("f:managedFields"))
}

// inspectItems finds list items without any string, number or boolean. The search that applyShortcut skips can remove such
// an item even if it is applied again.
func inspectItems(value any) (hasScalar, hasHollowItem bool) {
	switch value := value.(type) {
	case map[string]any:
		for _, member := range value {
			scalar, hollow := inspectItems(member)
			hasScalar, hasHollowItem = hasScalar || scalar, hasHollowItem || hollow
		}
	case []any:
		for _, item := range value {
			scalar, hollow := inspectItems(item)
			hasScalar, hasHollowItem = hasScalar || scalar, hasHollowItem || hollow || !scalar
		}
	default:
		hasScalar = value != nil
	}
	return hasScalar, hasHollowItem
}

// applyShortcut assumes that a manager applies all the fields that it applied last time. The field manager then finds none
// to remove, but that search is half of its work. It skips the search for a manager whose field set is empty.
type applyShortcut struct{ *resource }

var emptySet = metav1.NewFieldsV1("{}")

func (a applyShortcut) indexOfApplier(entries []metav1.ManagedFieldsEntry, manager string) int {
	return indexOfManager(entries, metav1.ManagedFieldsEntry{Manager: manager, Operation: metav1.ManagedFieldsOperationApply, Subresource: a.scope.Subresource})
}

func (a applyShortcut) begin(live object, manager string) object {
	entries := live.GetManagedFields()
	i := a.indexOfApplier(entries, manager)
	if a.layout == nil || i < 0 || entries[i].FieldsV1 == nil || !a.hasOnlyOwnVersion(entries) || hasDuplicateManagers(entries) {
		return nil
	}
	// If all that remains of an applied field is an empty list, the search removes that field. survivesJSON excludes those.
	if versioned := a.toVersioned(live); versioned == nil || !survivesJSON(reflect.ValueOf(versioned)) {
		return nil
	}
	entries = slices.Clone(entries)
	entries[i].FieldsV1 = emptySet
	return withManagedFields(live, entries)
}

func (a applyShortcut) finish(live, result object, manager string) bool {
	before, after := live.GetManagedFields(), result.GetManagedFields()
	i := a.indexOfApplier(after, manager)
	return i >= 0 && isSubset(before[a.indexOfApplier(before, manager)].FieldsV1, after[i].FieldsV1)
}

func (applyShortcut) end() {}

func isSubset(part, whole *metav1.FieldsV1) bool {
	if part.Equal(*whole) {
		return true
	}
	var partSet, wholeSet fieldpath.Set
	return partSet.FromJSON(part.GetRawReader()) == nil && wholeSet.FromJSON(whole.GetRawReader()) == nil && partSet.Difference(&wholeSet).Empty()
}
