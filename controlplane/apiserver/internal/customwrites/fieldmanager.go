package customwrites

import (
	"maps"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/structured-merge-diff/v6/typed"
)

// sameVersionConvertor does not copy an object that already has the requested version. The field manager only reads
// such objects, apart from the results of TypedToObject.
type sameVersionConvertor struct{ runtime.ObjectConvertor }

func (c sameVersionConvertor) ConvertToVersion(object runtime.Object, target runtime.GroupVersioner) (runtime.Object, error) {
	if version, ok := target.(schema.GroupVersion); ok && contentOf(object)["apiVersion"] == version.String() {
		return object, nil
	}
	return c.ObjectConvertor.ConvertToVersion(object, target)
}

// updateConverter is the type converter of a write other than server-side apply. The field manager validates the new
// and the live object and compares them, so both can omit what they have in common if that is valid.
type updateConverter struct {
	*write
	reducedLive map[string]any
	// originals has the whole objects, which a manager of another API version needs for their conversion.
	originals map[*typed.TypedValue]runtime.Object
}

// ObjectToTyped is called for the new object first.
func (c *updateConverter) ObjectToTyped(object runtime.Object, options ...typed.ValidationOptions) (*typed.TypedValue, error) {
	content := contentOf(object)
	if !c.hasVersionOfLive(content) {
		return c.route.types.ObjectToTyped(object, options...)
	}
	if object == c.live {
		content = c.reducedLive
	} else {
		content, c.reducedLive = c.differences(content)
	}
	value, err := c.route.types.ObjectToTyped(&unstructured.Unstructured{Object: content}, options...)
	if err != nil {
		return nil, err
	}
	c.originals[value] = object
	return value, nil
}

func (c *updateConverter) TypedToObject(value *typed.TypedValue) (runtime.Object, error) {
	if original, ok := c.originals[value]; ok {
		return original, nil
	}
	return c.route.types.TypedToObject(value)
}

// differences returns shallow copies of the new and the live object without their common fields.
func (c *updateConverter) differences(content map[string]any) (updated, live map[string]any) {
	updated, live = maps.Clone(content), withEmptyManagedFields(contentOf(c.live))
	for name, value := range live {
		if _, inBoth := updated[name]; inBoth && !isHeaderField(name) && c.route.fitsTypes(name, value) {
			omitCommonValues(updated, live, name)
		}
	}
	return updated, live
}

// omitCommonValues removes a field from both maps if its values are identical. If they are different maps, it replaces
// them by copies without their common fields.
func omitCommonValues(a, b map[string]any, name string) {
	if identical(a[name], b[name]) {
		delete(a, name)
		delete(b, name)
		return
	}
	childA, _ := a[name].(map[string]any)
	childB, _ := b[name].(map[string]any)
	if len(childA) == 0 || len(childB) == 0 {
		return
	}
	childA, childB = maps.Clone(childA), maps.Clone(childB)
	a[name], b[name] = childA, childB
	for key, value := range childA {
		if other, inBoth := childB[key]; inBoth && identical(value, other) {
			delete(childA, key)
			delete(childB, key)
		}
	}
}

// applyConverter is the type converter of server-side apply. It hides the top-level fields that an apply cannot change,
// such as the spec from an apply of the status, and adds them to the result.
type applyConverter struct {
	*write
	patch   map[string]any
	omitted map[string]any
}

// ObjectToTyped is called for the patch first. Only the live object may have duplicates.
func (c *applyConverter) ObjectToTyped(object runtime.Object, options ...typed.ValidationOptions) (*typed.TypedValue, error) {
	if custom, ok := object.(*unstructured.Unstructured); ok {
		c.applyBody.Fill(custom)
	}
	content := contentOf(object)
	if !slices.Contains(options, typed.AllowDuplicates) {
		c.patch, c.omitted = content, nil
		return c.route.types.ObjectToTyped(object, options...)
	}
	if object != c.live || !isManagedInOwnVersion(content) {
		return c.route.types.ObjectToTyped(object, options...)
	}
	reduced := withEmptyManagedFields(content)
	c.omitted = map[string]any{}
	for name, value := range content {
		if _, isApplied := c.patch[name]; !isApplied && !isHeaderField(name) && !c.wasApplied(name) && c.route.fitsTypes(name, value) {
			c.omitted[name] = value
			delete(reduced, name)
		}
	}
	return c.route.types.ObjectToTyped(&unstructured.Unstructured{Object: reduced}, options...)
}

// TypedToObject returns a deep copy, because the merged value shares maps with the live object.
func (c *applyConverter) TypedToObject(value *typed.TypedValue) (runtime.Object, error) {
	object, err := c.route.types.TypedToObject(value)
	if err != nil {
		return nil, err
	}
	content := maps.Clone(contentOf(object))
	maps.Copy(content, c.omitted)
	return &unstructured.Unstructured{Object: runtime.DeepCopyJSON(content)}, nil
}

// wasApplied reports whether an earlier apply to the same subresource owns part of a top-level field. This apply may
// then remove that part.
func (c *applyConverter) wasApplied(name string) bool {
	return slices.ContainsFunc(managedFieldsOf(contentOf(c.live)), func(item any) bool {
		entry, set := fieldSetOf(item)
		_, owns := set["f:"+name]
		subresource, _ := entry["subresource"].(string)
		return owns && entry["operation"] == string(metav1.ManagedFieldsOperationApply) && subresource == c.route.scope.Subresource
	})
}

// isManagedInOwnVersion reports whether an object has managers, and the field manager need not convert it for any.
func isManagedInOwnVersion(content map[string]any) bool {
	entries := managedFieldsOf(content)
	version, _ := content["apiVersion"].(string)
	return len(entries) > 0 && !slices.ContainsFunc(entries, func(item any) bool {
		entry, _ := fieldSetOf(item)
		return entry["apiVersion"] != version
	})
}

// withEmptyManagedFields returns a shallow copy of a decoded object. To the comparison and the merge, its managed fields
// are one atomic value, which the field manager replaces afterwards.
func withEmptyManagedFields(content map[string]any) map[string]any {
	content = maps.Clone(content)
	entries := managedFieldsOf(content)
	isMalformed := func(item any) bool {
		_, set := fieldSetOf(item)
		return set == nil
	}
	if metadata, ok := content["metadata"].(map[string]any); ok && len(entries) > 0 && !slices.ContainsFunc(entries, isMalformed) {
		metadata = maps.Clone(metadata)
		metadata["managedFields"] = []any{}
		content["metadata"] = metadata
	}
	return content
}

func (w *write) hasVersionOfLive(content map[string]any) bool {
	version, ok := contentOf(w.live)["apiVersion"].(string)
	return ok && content["apiVersion"] == version
}

// fitsTypes reports whether the field manager accepts a value for a top-level field of a live object.
func (r *route) fitsTypes(name string, value any) bool {
	key, ok := r.validTypes.keyOfValue(name, value)
	if !ok {
		return false
	}
	if key.hasPassed() {
		return true
	}
	object := &unstructured.Unstructured{Object: map[string]any{name: value}}
	object.SetGroupVersionKind(r.scope.Kind)
	if _, err := r.types.ObjectToTyped(object, typed.AllowDuplicates); err != nil {
		return false
	}
	key.recordPass(0)
	return true
}
