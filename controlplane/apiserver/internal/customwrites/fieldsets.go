package customwrites

import (
	"bytes"
	"crypto/rand"
	"encoding/hex"
	"strings"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/structured-merge-diff/v6/fieldpath"
)

var (
	// placeholderPrefix is a type of path element that upstream's parser skips. No client can guess the rest.
	placeholderPrefix = "x:" + rand.Text()
	validFieldSet     = newCheck()
)

// hiddenFieldSets holds the sets of managed fields that one request has replaced by placeholders, by placeholder.
//
// The sets are often half of an object. Between mutating and validating admission, upstream converts them to JSON each
// time that it reads the metadata, but only needs to know that they are valid and which of them are equal. A placeholder
// is a set whose only key is the hash of a valid set, so it preserves both.
type hiddenFieldSets map[string]map[string]any

// hide replaces the valid sets of the object by placeholders.
func (h hiddenFieldSets) hide(object runtime.Object) {
	for _, item := range managedFieldsOf(contentOf(object)) {
		entry, set := fieldSetOf(item)
		if set == nil || placeholderIn(set) != "" {
			continue
		}
		if placeholder := placeholderFor(set); placeholder != "" {
			h[placeholder] = set
			entry["fieldsV1"] = map[string]any{placeholder: map[string]any{}}
		}
	}
}

// restore undoes hide for the objects, which may be copies. They then share the sets, which nothing modifies.
func (h hiddenFieldSets) restore(objects ...runtime.Object) {
	for _, object := range objects {
		for _, item := range managedFieldsOf(contentOf(object)) {
			entry, set := fieldSetOf(item)
			if original, ok := h[placeholderIn(set)]; ok {
				entry["fieldsV1"] = original
			}
		}
	}
}

// placeholderFor returns "" for an invalid set.
func placeholderFor(set map[string]any) string {
	e := newValueEncoder()
	defer e.release()
	if err := e.appendValue(set, 0); err != nil {
		return ""
	}
	key := validFieldSet.keyOfText("", e.output)
	if !key.hasPassed() {
		if err := new(fieldpath.Set).FromJSON(bytes.NewReader(e.output)); err != nil {
			return ""
		}
		key.recordPass(0)
	}
	return placeholderPrefix + hex.EncodeToString(key.hash[:])
}

// placeholderIn returns "" for an ordinary set.
func placeholderIn(set map[string]any) string {
	for key := range set {
		if len(set) == 1 && strings.HasPrefix(key, placeholderPrefix) {
			return key
		}
	}
	return ""
}

// contentOf returns nil unless the object is a custom resource.
func contentOf(object runtime.Object) map[string]any {
	if custom, ok := object.(*unstructured.Unstructured); ok && custom != nil {
		return custom.Object
	}
	return nil
}

func managedFieldsOf(content map[string]any) []any {
	metadata, _ := content["metadata"].(map[string]any)
	entries, _ := metadata["managedFields"].([]any)
	return entries
}

// fieldSetOf returns an item of metadata.managedFields as a map, and its set. Each is nil if it is not a map.
func fieldSetOf(item any) (entry, set map[string]any) {
	entry, _ = item.(map[string]any)
	set, _ = entry["fieldsV1"].(map[string]any)
	return entry, set
}
